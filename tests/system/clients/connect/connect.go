// The Go client of connection_counter.py, which describes the protocol.
package main

import (
	"bufio"
	"fmt"
	"net"
	"os"
)

func main() {
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var name string
		var count, connected int
		fmt.Sscan(input.Text(), &name, &count)
		for ; count > 0; count-- {
			if connection, err := net.Dial("tcp", name+":80"); err == nil {
				connection.Close()
				connected++
			}
		}
		fmt.Println(connected)
	}
}
