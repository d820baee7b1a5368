// A service that registers itself directly in etcd with the official Go client, independently of rollcall.
//
//	registrar ENDPOINT register KEY VALUE SECONDS   puts the key and renews its lease until standard input closes
//	registrar ENDPOINT discover PREFIX              prints "put KEY VALUE" and "delete KEY" for existing keys and changes
//	registrar ENDPOINT endpoints TARGET             prints "add KEY ADDRESS" and "delete KEY", using naming/endpoints
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/naming/endpoints"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func register(client *clientv3.Client, key, value, seconds string) {
	ttl, err := strconv.ParseInt(seconds, 10, 64)
	check(err)
	lease, err := client.Grant(context.Background(), ttl)
	check(err)
	_, err = client.Put(context.Background(), key, value, clientv3.WithLease(lease.ID))
	check(err)
	alive, err := client.KeepAlive(context.Background(), lease.ID)
	check(err)
	go func() {
		for range alive {
		}
		log.Fatal("the lease expired")
	}()
	fmt.Println("registered")
	_, err = io.Copy(io.Discard, os.Stdin)
	check(err)
}

func discover(client *clientv3.Client, prefix string) {
	found, err := client.Get(context.Background(), prefix, clientv3.WithPrefix())
	check(err)
	for _, kv := range found.Kvs {
		fmt.Println("put", string(kv.Key), string(kv.Value))
	}
	for changes := range client.Watch(context.Background(), prefix, clientv3.WithPrefix(), clientv3.WithRev(found.Header.Revision+1)) {
		check(changes.Err())
		for _, event := range changes.Events {
			if event.Type == clientv3.EventTypeDelete {
				fmt.Println("delete", string(event.Kv.Key))
			} else {
				fmt.Println("put", string(event.Kv.Key), string(event.Kv.Value))
			}
		}
	}
}

func follow(client *clientv3.Client, target string) {
	manager, err := endpoints.NewManager(client, target)
	check(err)
	updates, err := manager.NewWatchChannel(context.Background())
	check(err)
	for some := range updates {
		for _, update := range some {
			if update.Op == endpoints.Delete {
				fmt.Println("delete", update.Key)
			} else {
				fmt.Println("add", update.Key, update.Endpoint.Addr)
			}
		}
	}
}

func main() {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{os.Args[1]}, DialTimeout: 5 * time.Second})
	check(err)
	defer client.Close()
	switch os.Args[2] {
	case "register":
		register(client, os.Args[3], os.Args[4], os.Args[5])
	case "discover":
		discover(client, os.Args[3])
	case "endpoints":
		follow(client, os.Args[3])
	}
}
