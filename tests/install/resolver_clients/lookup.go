// A client of resolver_traffic that uses Go's own resolver.
package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
)

func main() {
	resolver := net.Resolver{PreferGo: true}
	fmt.Println("ready")
	for names := bufio.NewScanner(os.Stdin); names.Scan(); {
		if addresses, err := resolver.LookupHost(context.Background(), names.Text()); err != nil {
			fmt.Println(err)
		} else {
			fmt.Println(addresses[0])
		}
	}
}
