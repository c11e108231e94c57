package main

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/hashicorp/consul/sdk/testutil"
	"github.com/hashicorp/consul/sdk/testutil/retry"
)

// patiently repeats an attempt for longer than testutil would, since the machine may be busy.
func patiently(t *testing.T, attempt func() error) {
	retry.RunWith(&retry.Timer{Timeout: time.Minute, Wait: 100 * time.Millisecond}, t, func(r *retry.R) {
		r.Check(attempt())
	})
}

// startServer runs the program that PATH has under the name consul.
func startServer(t *testing.T) *testutil.TestServer {
	var server *testutil.TestServer
	patiently(t, func() (err error) {
		server, err = testutil.NewTestServerConfigT(t, func(config *testutil.TestServerConfig) {
			// Consul 1.8 refuses this setting.
			if strings.HasPrefix(config.Version, "1.8.") {
				config.Peering = nil
			}
		})
		return err
	})
	t.Cleanup(func() { server.Stop() })
	return server
}

func TestOnlyTheHolderOfTheLockReports(t *testing.T) {
	server := startServer(t)
	client, err := api.NewClient(&api.Config{Address: server.HTTPAddr})
	if err != nil {
		t.Fatal(err)
	}
	var session string
	patiently(t, func() (err error) {
		session, _, err = client.Session().Create(nil, nil)
		return err
	})

	lock := &api.KVPair{Key: lockKey, Session: session}
	if _, _, err := client.KV().Acquire(lock, nil); err != nil {
		t.Fatal(err)
	}
	if err := report(client, session, "with the lock"); err != nil {
		t.Fatal(err)
	}
	if _, _, err := client.KV().Release(lock, nil); err != nil {
		t.Fatal(err)
	}
	if err := report(client, session, "without the lock"); err == nil {
		t.Error("the report was accepted without the lock")
	}
	if got := server.GetKVString(t, reportKey); got != "with the lock" {
		t.Errorf("the report is %q", got)
	}
}
