// Registers a program with rollcall, and follows the instances of a service. See programs.md in the documentation.
package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/gomodule/redigo/redis"
)

type instance struct {
	Address string
	Port    int
	ID      string
	Weight  int64
}

func connect() (redis.Conn, error) {
	// Without timeouts, a dead server would hold up the program for many seconds.
	const timeout = 2 * time.Second
	options := []redis.DialOption{redis.DialConnectTimeout(timeout), redis.DialTLSHandshakeTimeout(timeout),
		redis.DialReadTimeout(timeout), redis.DialWriteTimeout(timeout)}
	tokenFile, caFile := os.Getenv("ROLLCALL_TOKEN_FILE"), os.Getenv("ROLLCALL_TLS_CA")
	if tokenFile == "" {
		return redis.Dial("tcp", "127.0.0.1:5380", options...)
	}
	if caFile == "" {
		caFile = "/etc/rollcall/cluster/ca.pem"
	}
	token, err := os.ReadFile(tokenFile)
	if err != nil {
		return nil, err
	}
	ca, err := os.ReadFile(caFile)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return redis.Dial("tcp", "ns.service.local:5380", append(options, redis.DialPassword(string(token)),
		redis.DialUseTLS(true), redis.DialTLSConfig(&tls.Config{RootCAs: roots}))...)
}

// withServer runs the function on a new connection, which may reach another server than the last. It pauses after an
// error, and returns whether the function has succeeded.
func withServer(run func(redis.Conn) error) bool {
	server, err := connect()
	if err == nil {
		err = run(server)
		server.Close()
	}
	if err != nil {
		log.Print("rollcall: ", err)
		time.Sleep(time.Second)
	}
	return err == nil
}

// keepRegistered keeps this program registered until stop ends. It returns when its callers have moved to other
// instances.
func keepRegistered(stop context.Context, service string, port int) {
	random := make([]byte, 16)
	rand.Read(random)
	holder := fmt.Sprintf("%x", random)
	session := func(server redis.Conn) error {
		var id interface{}
		for id == nil || stop.Err() == nil { // Repeating a registration renews its lease.
			reply, err := redis.Values(server.Do("REGISTER", service, port, "CHECK", "grpc://", "HOLDER", holder))
			if err != nil {
				return err
			}
			id = reply[0]
			select {
			case <-stop.Done():
			case <-time.After(5 * time.Second):
			}
		}
		seconds, err := redis.Int(server.Do("DRAIN", service, id, "HOLDER", holder))
		if err != nil {
			return err
		}
		time.Sleep(time.Duration(seconds) * time.Second)
		_, err = server.Do("DEREGISTER", service, id, "HOLDER", holder)
		return err
	}
	// If no server responds, the program must still end. Its check then takes it out of DNS.
	for triesToLeave := 5; triesToLeave > 0 && !withServer(session); {
		if stop.Err() != nil {
			triesToLeave--
		}
	}
}

// follow passes the instances that the service has in DNS to update, after each change and about once a second. It
// never returns. While no server responds, the program keeps its last list.
func follow(service string, update func([]instance)) {
	for {
		withServer(func(server redis.Conn) error {
			subscription, err := connect()
			if err != nil {
				return err
			}
			defer subscription.Close()
			changes := redis.PubSubConn{Conn: subscription}
			changed, failed := make(chan bool, 1), make(chan error, 1)
			go receive(changes, changed, failed)
			for err = changes.Subscribe(service); err == nil; {
				select {
				case <-changed:
					err = resolve(server, service, update)
				case <-time.After(time.Second): // A subscription to a dead server is silent, and has no error by itself.
					err = changes.Ping("")
				case err = <-failed:
				}
			}
			return err
		})
	}
}

// receive reports each message of a subscription, including the replies to pings. Those that come together count once.
func receive(changes redis.PubSubConn, changed chan<- bool, failed chan<- error) {
	for {
		if err, isError := changes.Receive().(error); isError {
			failed <- err
			return
		}
		select {
		case changed <- true:
		default:
		}
	}
}

func resolve(server redis.Conn, service string, update func([]instance)) error {
	rows, err := redis.Values(server.Do("RESOLVE", service))
	instances := make([]instance, len(rows))
	for k := 0; k < len(rows) && err == nil; k++ {
		fields, _ := redis.Values(rows[k], nil)
		_, err = redis.Scan(fields, &instances[k].Address, &instances[k].Port, &instances[k].ID, &instances[k].Weight)
	}
	if err == nil {
		update(instances)
	}
	return err
}
