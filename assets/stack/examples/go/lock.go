package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/hashicorp/consul/api"
)

const (
	lockKey    = "state/web/lock"
	reportKey  = "state/web/report"
	sessionTTL = "15s"
)

// competeForLock works whenever this instance has the lock, until ctx ends.
func competeForLock(ctx context.Context, client *api.Client, id string) {
	for ctx.Err() == nil {
		if err := workWithLock(ctx, client, id); err != nil {
			log.Print(err)
			time.Sleep(time.Second)
		}
	}
}

// workWithLock waits for the lock, and then writes a report each second until the lock is lost or ctx ends.
func workWithLock(ctx context.Context, client *api.Client, id string) error {
	entry := &api.SessionEntry{Name: id, TTL: sessionTTL, LockDelay: 5 * time.Second}
	session, _, err := client.Session().Create(entry, nil)
	if err != nil {
		return fmt.Errorf("cannot create a session: %w", err)
	}
	done := make(chan struct{})
	defer close(done)
	go client.Session().RenewPeriodic(sessionTTL, session, nil, done)

	// Without MonitorRetries, one failed request during an election would count as the loss of the lock.
	lock, err := client.LockOpts(&api.LockOptions{
		Key:            lockKey,
		Value:          []byte(id),
		Session:        session,
		MonitorRetries: 5,
		LockWaitTime:   5 * time.Second,
	})
	if err != nil {
		return err
	}
	lost, err := lock.Lock(ctx.Done())
	if lost == nil {
		return err
	}
	defer lock.Unlock()

	for {
		select {
		case <-ctx.Done():
			return nil
		case <-lost:
			return errors.New("lost the lock")
		case now := <-time.After(time.Second):
			if err := report(client, session, id+" "+now.Format(time.RFC3339)); err != nil {
				log.Printf("cannot write the report: %v", err)
			}
		}
	}
}

// report writes only if the session still has the lock, since a program learns of a loss too late.
func report(client *api.Client, session, text string) error {
	committed, response, _, err := client.Txn().Txn(api.TxnOps{
		{KV: &api.KVTxnOp{Verb: api.KVCheckSession, Key: lockKey, Session: session}},
		{KV: &api.KVTxnOp{Verb: api.KVSet, Key: reportKey, Value: []byte(text)}},
	}, nil)
	if err == nil && !committed {
		return errors.New(response.Errors[0].What)
	}
	return err
}
