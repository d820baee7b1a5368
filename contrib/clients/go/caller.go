//go:build ignore

// Calls user_service five times a second, and prints each response and each new list of instances.
//
//	go build caller.go rollcall.go
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/golang/protobuf/ptypes/wrappers"
	"google.golang.org/grpc"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
)

// feed returns a function that hands each new list of instances to gRPC. The policy round_robin has no weights.
func feed(targets *manual.Resolver) func([]instance) {
	previous := ""
	return func(instances []instance) {
		var state resolver.State
		var names []string
		for _, each := range instances {
			name := net.JoinHostPort(each.Address, strconv.Itoa(each.Port))
			state.Addresses = append(state.Addresses, resolver.Address{Addr: name})
			names = append(names, " "+name)
		}
		sort.Strings(names)
		if list := strings.Join(names, ""); list != previous {
			targets.UpdateState(state)
			fmt.Println("instances:" + list)
			previous = list
		}
	}
}

func main() {
	targets := manual.NewBuilderWithScheme("rollcall")
	channel, err := grpc.Dial("rollcall:///user_service", grpc.WithResolvers(targets), grpc.WithInsecure(),
		grpc.WithNoProxy(), grpc.WithDefaultServiceConfig(`{"loadBalancingPolicy": "round_robin"}`))
	if err != nil {
		log.Fatal(err)
	}
	go follow("user_service", feed(targets))

	for range time.Tick(200 * time.Millisecond) {
		var name wrappers.StringValue
		call, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		err := channel.Invoke(call, "/example.UserService/GetName", &wrappers.StringValue{Value: "42"}, &name)
		cancel()
		if err != nil {
			fmt.Println("failed:", err)
		} else {
			fmt.Println(name.Value)
		}
	}
}
