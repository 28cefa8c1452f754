package lastmile

import (
	"bytes"
	"container/list"
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	pb "lastmile.example/lastmile/lastmilev1"
)

const maxCachedKeys = 1000

// dataKey is the broker's answer for Seal or Open. Its owner wipes plaintext.
type dataKey struct {
	plaintext []byte
	// wrapped and envelopeVersion are set only for Seal.
	wrapped         []byte
	envelopeVersion envelopeVersion
	version         uint32
	log             *pb.LogPosition
	isContextBound  bool
	// isShared is false if the key may serve only the call that fetched it.
	isShared bool
}

func (k *dataKey) clone() *dataKey {
	other := *k
	other.plaintext = bytes.Clone(k.plaintext)
	other.log = proto.CloneOf(k.log)
	return &other
}

// keyFetcher asks the broker. share says if the cache wants to keep the key. Every error is an *Error.
type keyFetcher func(share bool) (*dataKey, error)

// instant has two clocks, because the monotonic one stops while the machine is suspended, and the wall clock can be set back.
type instant struct{ monotonic, wall time.Time }

func readClocks() instant {
	now := time.Now()
	return instant{monotonic: now, wall: now.Round(0)}
}

// cacheEntry is one request to the broker, and then its key.
type cacheEntry struct {
	id      string
	askedAt instant
	timer   *time.Timer
	// position is nil once the entry has left the cache.
	position *list.Element
	// A call takes its use before the key arrives, so that a burst sends all the requests that it needs at once.
	usesLeft int
	// holders counts the calls that have yet to copy the key.
	holders int

	// answered is closed once key or err is set. Both stay nil if the request's own context ended it.
	answered chan struct{}
	key      *dataKey
	err      *Error
}

// dataKeyCache reuses data keys for a limited time and number of uses. A key is wiped once it has left the cache and
// every call that waited for it has its copy. All clients behave alike: ../data-key-cache.json has the cases.
type dataKeyCache struct {
	maxAge  time.Duration
	maxUses int
	now     func() instant

	// mu guards the fields below, and each entry's position, usesLeft and holders.
	mu          sync.Mutex
	entries     map[string]*cacheEntry
	oldestFirst list.List
	isClosed    bool
}

func newDataKeyCache(maxAge time.Duration, maxUses int) *dataKeyCache {
	return &dataKeyCache{maxAge: maxAge, maxUses: maxUses, now: readClocks, entries: map[string]*cacheEntry{}}
}

// get returns a key that the caller wipes. scope has everything that the broker decides on, and for Seal no ciphertext.
// A nil cache always fetches.
func (c *dataKeyCache) get(ctx context.Context, scope *pb.DecryptRequest, fetch keyFetcher) (*dataKey, error) {
	if c == nil || scope.WaitForApproval || scope.Emergency {
		return fetch(false)
	}
	id, err := proto.MarshalOptions{Deterministic: true}.Marshal(scope)
	if err != nil {
		return nil, invalid("the request cannot be encoded: %v", err)
	}
	for ctx.Err() == nil {
		entry, isFirst := c.hold(string(id))
		if entry == nil {
			return fetch(false)
		}
		if isFirst {
			return c.fetchFirst(entry, fetch)
		}
		if key, err := c.join(ctx, entry, fetch); key != nil || err != nil {
			return key, err
		}
	}
	return nil, interrupted(ctx, PerformedNo)
}

func (c *dataKeyCache) close() {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isClosed = true
	for _, entry := range c.entries {
		c.remove(entry)
	}
}

// hold takes one use of an entry, which the caller must release. It returns nil if the cache is closed.
func (c *dataKeyCache) hold(id string) (entry *cacheEntry, isFirst bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosed {
		return nil, false
	}
	entry = c.entries[id]
	if entry == nil || c.isTooOld(entry) {
		entry, isFirst = c.add(id), true
	}
	entry.holders++
	entry.usesLeft--
	if entry.usesLeft == 0 {
		c.remove(entry)
	}
	return entry, isFirst
}

func (c *dataKeyCache) fetchFirst(entry *cacheEntry, fetch keyFetcher) (*dataKey, error) {
	defer c.release(entry)
	defer func() {
		if entry.key == nil || !entry.key.isShared {
			c.evict(entry)
		}
		close(entry.answered)
	}()
	key, err := fetch(c.maxUses > 1)
	if err == nil {
		entry.key = key
		return key.clone(), nil
	}
	if failure := err.(*Error); failure.Reason != ReasonDeadlineExceeded && failure.Reason != ReasonCancelled {
		entry.err = failure.with(failure.Performed)
	}
	return nil, err
}

// join waits for another call's request. It returns neither a key nor an error if either call's context has ended.
func (c *dataKeyCache) join(ctx context.Context, entry *cacheEntry, fetch keyFetcher) (*dataKey, error) {
	defer c.release(entry)
	select {
	case <-entry.answered:
	case <-ctx.Done():
		return nil, nil
	}
	switch {
	case entry.err != nil:
		return nil, entry.err.with(entry.err.Performed)
	case entry.key == nil:
		return nil, nil
	case !entry.key.isShared || c.isTooOld(entry):
		return fetch(false)
	}
	return entry.key.clone(), nil
}

func (c *dataKeyCache) isTooOld(entry *cacheEntry) bool {
	now := c.now()
	return max(now.monotonic.Sub(entry.askedAt.monotonic), now.wall.Sub(entry.askedAt.wall)) >= c.maxAge
}

func (c *dataKeyCache) release(entry *cacheEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry.holders--
	entry.wipeIfUnused()
}

func (c *dataKeyCache) evict(entry *cacheEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(entry)
}

// add needs the lock.
func (c *dataKeyCache) add(id string) *cacheEntry {
	if replaced := c.entries[id]; replaced != nil {
		c.remove(replaced)
	}
	if len(c.entries) >= maxCachedKeys {
		c.remove(c.oldestFirst.Front().Value.(*cacheEntry))
	}
	entry := &cacheEntry{id: id, askedAt: c.now(), usesLeft: c.maxUses, answered: make(chan struct{})}
	entry.timer = time.AfterFunc(c.maxAge, func() { c.evict(entry) })
	entry.position = c.oldestFirst.PushBack(entry)
	c.entries[id] = entry
	return entry
}

// remove needs the lock.
func (c *dataKeyCache) remove(entry *cacheEntry) {
	if entry.position == nil {
		return
	}
	entry.timer.Stop()
	c.oldestFirst.Remove(entry.position)
	entry.position = nil
	delete(c.entries, entry.id)
	entry.wipeIfUnused()
}

func (e *cacheEntry) wipeIfUnused() {
	if e.holders == 0 && e.position == nil && e.key != nil {
		clear(e.key.plaintext)
	}
}
