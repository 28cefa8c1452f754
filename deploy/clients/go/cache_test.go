package lastmile

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "lastmile.example/lastmile/lastmilev1"
)

// cacheStep is a step of ../data-key-cache.json, which explains the fields.
type cacheStep struct {
	Broker, Call, Key, Ticket, Error        string
	MonotonicMs, WallMs, Shared             *int64
	Close, AtOnce, Rows, WaitForApproval    bool
	Times, Requests, Value, EnvelopeVersion int64
	EncryptionContext                       map[string]string
}

const wrappingPrefix = "LMc1\x00\x00\x01"

// cacheBroker "wraps" a key by putting wrappingPrefix before it.
type cacheBroker struct {
	pb.UnimplementedKeyUseServer
	mode             atomic.Value
	requests, shared atomic.Int64
}

func (b *cacheBroker) admit() (mode string, err error) {
	b.requests.Add(1)
	if mode = b.mode.Load().(string); mode == ReasonPolicyDenied {
		err = refusal(mode, PerformedNo).Err()
	}
	return mode, err
}

func (b *cacheBroker) ListKeys(context.Context, *pb.ListKeysRequest) (*pb.ListKeysResponse, error) {
	return &pb.ListKeysResponse{Keys: []*pb.UsableKey{{Key: "k"}}}, nil
}

func (b *cacheBroker) GenerateDataKey(_ context.Context, r *pb.GenerateDataKeyRequest) (*pb.GenerateDataKeyResponse, error) {
	mode, err := b.admit()
	if r.Shared {
		b.shared.Add(1)
	}
	key := make([]byte, r.Length)
	rand.Read(key)
	return &pb.GenerateDataKeyResponse{
		Plaintext: key, Wrapped: append([]byte(wrappingPrefix), key...), EncryptionContextBound: true,
		Shared: r.Shared && mode != "quorum", Cacheable: r.Shared && mode == "plain",
	}, err
}

func (b *cacheBroker) Decrypt(_ context.Context, r *pb.DecryptRequest) (*pb.DecryptResponse, error) {
	mode, err := b.admit()
	return &pb.DecryptResponse{Plaintext: r.Ciphertext[len(wrappingPrefix):], EncryptionContextBound: true, Cacheable: mode == "plain"}, err
}

// cacheCase runs the steps of one case.
type cacheCase struct {
	*testing.T
	broker *cacheBroker
	client *Client
	clocks instant
	mu     sync.Mutex
	sealed [][]byte
}

func (c *cacheCase) call(step cacheStep, row int64) error {
	key := cmp.Or(step.Key, "k")
	pairs := step.EncryptionContext
	if step.Rows {
		pairs = map[string]string{"row": fmt.Sprint(row)}
	}
	described := &pb.RequestContext{Ticket: step.Ticket}
	if step.Call == "seal" {
		sealed, err := c.client.Seal(patient(c.T), &pb.EncryptRequest{
			Key: key, Plaintext: []byte("x"), EncryptionContext: pairs, Context: described, WaitForApproval: step.WaitForApproval,
		})
		c.mu.Lock()
		defer c.mu.Unlock()
		if err == nil {
			c.sealed = append(c.sealed, sealed.Ciphertext)
		}
		return err
	}
	ciphertext := bytes.Clone(c.sealed[step.Value])
	ciphertext[len(envelopePrefix)] = '0' + byte(cmp.Or(step.EnvelopeVersion, 4))
	opened, err := c.client.Open(patient(c.T), &pb.DecryptRequest{
		Key: key, Ciphertext: ciphertext, EncryptionContext: pairs, Context: described, WaitForApproval: step.WaitForApproval,
	})
	if err == nil && string(opened.Plaintext) != "x" {
		c.Errorf("%+v: opened %q", step, opened.Plaintext)
	}
	return err
}

func (c *cacheCase) run(step cacheStep) {
	c.broker.mode.Store(cmp.Or(step.Broker, c.broker.mode.Load().(string)))
	if step.MonotonicMs != nil {
		c.clocks.monotonic = time.UnixMilli(*step.MonotonicMs)
	}
	if step.WallMs != nil {
		c.clocks.wall = time.UnixMilli(*step.WallMs)
	}
	if step.Close {
		c.client.Close()
	}
	var calls sync.WaitGroup
	for row := range step.Times {
		calls.Go(func() {
			if err := c.call(step, row); reasonOf(err) != step.Error {
				c.Errorf("%+v: got %v", step, err)
			}
		})
		if !step.AtOnce {
			calls.Wait()
		}
	}
	calls.Wait()
	requests, shared := c.broker.requests.Swap(0), c.broker.shared.Swap(0)
	if requests != step.Requests || (step.Shared != nil && shared != *step.Shared) {
		c.Fatalf("%+v: got %d requests, %d of them shared", step, requests, shared)
	}
}

func reasonOf(err error) string {
	if err == nil {
		return ""
	}
	return err.(*Error).Reason
}

func TestDataKeyCacheCases(t *testing.T) {
	var file struct {
		Cases []struct {
			Name  string
			Steps []cacheStep
		}
	}
	if err := json.Unmarshal(must(os.ReadFile("../data-key-cache.json")), &file); err != nil || len(file.Cases) == 0 {
		t.Fatalf("there are no cases: %v", err)
	}
	for _, each := range file.Cases {
		t.Run(each.Name, func(t *testing.T) {
			c := &cacheCase{T: t, broker: &cacheBroker{}, clocks: instant{time.UnixMilli(0), time.UnixMilli(0)}}
			c.broker.mode.Store("plain")
			c.client = clientOf(t, c.broker, WithDataKeyCache(time.Hour, 4), AllowAESEnvelopeV3())
			c.client.cache.now = func() instant { return c.clocks }
			for _, step := range each.Steps {
				c.run(step)
			}
		})
	}
}

func TestDataKeyCacheNeedsBothLimits(t *testing.T) {
	for _, option := range []Option{WithDataKeyCache(0, 1), WithDataKeyCache(time.Hour, 0)} {
		_, err := newSite(t).connect(map[string]any{"target": "127.0.0.1:1"}, option)
		wantError(t, err, ReasonRequestInvalid, PerformedNo)
	}
}

func sharedKey() *dataKey { return &dataKey{plaintext: []byte{1}, isShared: true} }

func TestCachedKeyIsWipedWhenItLeaves(t *testing.T) {
	for name, leave := range map[string]func(*dataKeyCache){
		"closed":  (*dataKeyCache).close,
		"expired": func(*dataKeyCache) { time.Sleep(time.Hour); synctest.Wait() },
		"used up": func(c *dataKeyCache) { must(c.get(context.Background(), &pb.DecryptRequest{}, nil)) },
	} {
		synctest.Test(t, func(t *testing.T) {
			cache := newDataKeyCache(time.Hour, 2)
			kept := sharedKey()
			clear(must(cache.get(t.Context(), &pb.DecryptRequest{}, func(bool) (*dataKey, error) { return kept, nil })).plaintext)
			before := kept.plaintext[0]
			leave(cache)
			if before != 1 || kept.plaintext[0] != 0 {
				t.Errorf("%s: the key was %d, and is %d", name, before, kept.plaintext[0])
			}
		})
	}
}

func TestCallThatWaitsForAnotherCallsRequest(t *testing.T) {
	for name, c := range map[string]struct {
		firstErr error
		// The first request takes this long. The second call has two hours.
		takes  time.Duration
		reason string
		// shares has the argument of each request of the second call.
		shares []bool
	}{
		"gets its key":                   {},
		"gets its refusal":               {firstErr: unsent(ReasonPolicyDenied, ""), reason: ReasonPolicyDenied},
		"outlives its deadline":          {firstErr: unsent(ReasonDeadlineExceeded, ""), shares: []bool{true}},
		"outlives its cancellation":      {firstErr: unsent(ReasonCancelled, ""), shares: []bool{true}},
		"takes no key that came late":    {takes: time.Hour, shares: []bool{false}},
		"keeps to a deadline of its own": {takes: 3 * time.Hour, reason: ReasonDeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			cache := newDataKeyCache(time.Hour, 2)
			var first sync.WaitGroup
			first.Go(func() {
				cache.get(t.Context(), &pb.DecryptRequest{}, func(bool) (*dataKey, error) {
					time.Sleep(time.Second + c.takes)
					return sharedKey(), c.firstErr
				})
			})
			synctest.Wait()
			var shares []bool
			key, err := cache.get(within(t, 2*time.Hour), &pb.DecryptRequest{}, func(share bool) (*dataKey, error) {
				shares = append(shares, share)
				return sharedKey(), nil
			})
			if reasonOf(err) != c.reason || !slices.Equal(shares, c.shares) || (err == nil && key.plaintext[0] != 1) {
				t.Errorf("%s: got %v and %v, after the requests %v", name, key, err, shares)
			}
			first.Wait()
		})
	}
}

func TestEmergencyCallBypassesTheCache(t *testing.T) {
	broker := &cacheBroker{}
	broker.mode.Store("plain")
	client := clientOf(t, broker, WithDataKeyCache(time.Hour, 4))
	for range 2 {
		sealed := must(client.Seal(patient(t), &pb.EncryptRequest{Emergency: true}))
		must(client.Open(patient(t), &pb.DecryptRequest{Ciphertext: sealed.Ciphertext, Emergency: true}))
	}
	if broker.requests.Load() != 4 || broker.shared.Load() != 0 {
		t.Errorf("got %d requests, %d of them shared", broker.requests.Load(), broker.shared.Load())
	}
}
