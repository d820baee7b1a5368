//go:build ignore

// An instance of user_service that registers itself. Usage: user_service PORT
//
//	go build user_service.go rollcall.go
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/golang/protobuf/ptypes/wrappers"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
)

// userService describes the service of user_service.proto, as generated code would.
func userService(instanceName string) *grpc.ServiceDesc {
	getName := func(_ interface{}, _ context.Context, decode func(interface{}) error,
		_ grpc.UnaryServerInterceptor) (interface{}, error) {
		var userID wrappers.StringValue
		if err := decode(&userID); err != nil {
			return nil, err
		}
		return &wrappers.StringValue{Value: fmt.Sprintf("user %s from %s", userID.Value, instanceName)}, nil
	}
	return &grpc.ServiceDesc{ServiceName: "example.UserService",
		Methods: []grpc.MethodDesc{{MethodName: "GetName", Handler: getName}}}
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: user_service PORT")
	}
	listener, err := net.Listen("tcp", ":"+os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	port := listener.Addr().(*net.TCPAddr).Port
	host, _ := os.Hostname()
	server := grpc.NewServer()
	server.RegisterService(userService(fmt.Sprintf("%s:%d", host, port)), nil)
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	go server.Serve(listener)

	stop, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer cancel()
	keepRegistered(stop, "user_service", port)
	time.AfterFunc(10*time.Second, server.Stop) // A connection from a dead host would never close.
	server.GracefulStop()
}
