// Web is a service that registers itself, watches its instances, reads a key, and works while it holds a lock.
// It finds its agent by CONSUL_HTTP_ADDR, CONSUL_HTTP_TOKEN and the other variables of the agent's commands.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"

	"github.com/hashicorp/consul/api"
)

const greetingKey = "config/web/greeting"

func main() {
	port := flag.Int("port", 8080, "the port to listen on")
	flag.Parse()
	if err := run(*port); err != nil {
		log.Fatal(err)
	}
}

func run(port int) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	client, err := api.NewClient(api.DefaultConfig())
	if err != nil {
		return err
	}
	id := fmt.Sprintf("web-%d", port)
	if err := register(client, id, port); err != nil {
		return fmt.Errorf("cannot register: %w", err)
	}
	defer client.Agent().ServiceDeregister(id)

	addresses, err := watchInstances(ctx, client)
	if err != nil {
		return err
	}
	http.HandleFunc("GET /health", func(http.ResponseWriter, *http.Request) {})
	http.HandleFunc("GET /instances", func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(addresses.Load())
	})
	http.HandleFunc("GET /greeting", greeting(client))
	go func() { log.Fatal(http.ListenAndServe(fmt.Sprintf(":%d", port), nil)) }()

	competeForLock(ctx, client, id)
	return nil
}

// greeting answers with a key. With ?after=INDEX it waits for a change, or until its caller goes away.
func greeting(client *api.Client) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		after, _ := strconv.ParseUint(r.FormValue("after"), 10, 64)
		options := &api.QueryOptions{WaitIndex: after}
		pair, _, err := client.KV().Get(greetingKey, options.WithContext(r.Context()))
		switch {
		case err != nil:
			log.Printf("cannot read the greeting: %v", err)
			http.Error(w, "cannot read the greeting", http.StatusBadGateway)
		case pair == nil:
			http.NotFound(w, r)
		default:
			w.Write(pair.Value)
		}
	}
}
