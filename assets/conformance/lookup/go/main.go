// Command lookup resolves each argument, HOST:PORT, with Go's own resolver, and connects to its addresses in their
// order. It prints a JSON list with the error of each lookup, or an empty string.
package main

import (
	"context"
	"encoding/json"
	"log"
	"net"
	"os"
	"sync"
	"time"
)

func main() {
	targets := os.Args[1:]
	failures := make([]string, len(targets))
	var lookups sync.WaitGroup
	for at, target := range targets {
		lookups.Go(func() {
			if err := contact(target); err != nil {
				failures[at] = err.Error()
			}
		})
	}
	lookups.Wait()
	if err := json.NewEncoder(os.Stdout).Encode(failures); err != nil {
		log.Fatal(err)
	}
}

func contact(target string) error {
	host, port, err := net.SplitHostPort(target)
	if err != nil {
		log.Fatal(err)
	}
	resolver := net.Resolver{PreferGo: true}
	addresses, err := resolver.LookupIPAddr(context.Background(), host)
	if err != nil {
		return err
	}
	if len(addresses) == 0 {
		// Go returns neither addresses nor an error for a name that it must not send to any server.
		return &net.DNSError{Name: host, Err: "no such host"}
	}
	for _, address := range addresses {
		// Nothing listens: the comparison watches the attempts.
		if connection, err := net.DialTimeout("tcp", net.JoinHostPort(address.String(), port), time.Second); err == nil {
			connection.Close()
		}
	}
	return nil
}
