// The program of tests/lib/fakes/look_up.c, with Go's own resolver.
package main

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"strings"
)

func main() {
	for names := bufio.NewScanner(os.Stdin); names.Scan(); {
		addresses, err := net.LookupHost(names.Text())
		if err != nil && !err.(*net.DNSError).IsNotFound {
			fmt.Println("failed")
		} else {
			fmt.Println(strings.Join(addresses, " "))
		}
	}
}
