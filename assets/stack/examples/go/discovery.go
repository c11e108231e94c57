package main

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"

	"github.com/hashicorp/consul/api"
	"github.com/hashicorp/consul/api/watch"
)

// register adds this instance to its agent, which keeps it over a restart.
func register(client *api.Client, id string, port int) error {
	return client.Agent().ServiceRegister(&api.AgentServiceRegistration{
		ID:   id,
		Name: "web",
		Port: port,
		Check: &api.AgentServiceCheck{
			HTTP:                           fmt.Sprintf("http://127.0.0.1:%d/health", port),
			Interval:                       "2s",
			DeregisterCriticalServiceAfter: "10m",
		},
	})
}

// watchInstances keeps the addresses of the passing instances current until ctx ends.
func watchInstances(ctx context.Context, client *api.Client) (*atomic.Pointer[[]string], error) {
	plan, err := watch.Parse(map[string]any{"type": "service", "service": "web", "passingonly": true})
	if err != nil {
		return nil, err
	}
	var current atomic.Pointer[[]string]
	plan.Handler = func(_ uint64, result any) {
		addresses := []string{}
		for _, entry := range result.([]*api.ServiceEntry) {
			// An instance without an address has that of its node.
			host := cmp.Or(entry.Service.Address, entry.Node.Address)
			addresses = append(addresses, net.JoinHostPort(host, strconv.Itoa(entry.Service.Port)))
		}
		current.Store(&addresses)
	}
	context.AfterFunc(ctx, plan.Stop)
	go plan.RunWithClientAndHclog(client, nil)
	return &current, nil
}
