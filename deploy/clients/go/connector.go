package lastmile

import (
	"context"
	"strings"
	"sync"
	"time"
)

const (
	// With several targets, the first connect timeout. Each failure doubles it, at most twice.
	shortConnectTimeout = time.Second
	longConnectTimeout  = 15 * time.Second
	// Every broker may be returning the same error.
	minFailoverInterval = time.Second
)

// connector keeps one connection for new calls. It replaces a lost one, and fails over between the targets.
type connector struct {
	profile *profile
	source  Source

	mu           sync.Mutex
	current      *connection
	targetIndex  int
	lastFailover time.Time
	isClosed     bool
	// These two describe the dials since the last one that succeeded.
	failedDials int
	wasRejected bool
}

// acquire returns a connection that is up. The caller must release it.
func (c *connector) acquire(ctx context.Context) (*connection, *Error) {
	conn, err := c.retain()
	if err != nil {
		return nil, err
	}
	// Calls share a dial, so a deadline ends only this call's wait.
	select {
	case <-conn.dialed:
		err = conn.dialErr
	case <-ctx.Done():
		err = interrupted(ctx, PerformedNo)
	}
	if err != nil {
		conn.release()
		return nil, err
	}
	return conn, nil
}

func (c *connector) retain() (*connection, *Error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosed {
		return nil, unsent(ReasonClientClosed, "the client was closed")
	}
	if c.current != nil && c.current.isLost() {
		c.retire(c.current)
	}
	if c.current == nil {
		conn, err := newConnection(c.profile.targets[c.targetIndex], c.profile, c.source)
		if err != nil {
			return nil, invalid("target: %v", err)
		}
		timeout := longConnectTimeout
		if len(c.profile.targets) > 1 {
			timeout = shortConnectTimeout << min(c.failedDials, 2)
		}
		c.current = conn
		go func() { c.finishDial(conn, conn.dial(timeout)) }()
	}
	c.current.users.Add(1)
	return c.current, nil
}

func (c *connector) finishDial(conn *connection, err *Error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer close(conn.dialed)
	if err == nil {
		c.failedDials = 0
		c.wasRejected = false
		return
	}
	conn.dialErr = err
	// A gateway that exits during a handshake looks like a rejection, but only a rejection repeats.
	if err == errRejected && c.wasRejected {
		conn.dialErr = unsent(ReasonSVIDUntrusted, "the broker at %s rejected the client certificate: its operational log names "+
			"the failed check; a token without a certificate needs attestation.self_signed", conn.target)
	}
	c.wasRejected = c.wasRejected || err == errRejected
	c.failedDials++
	c.failOver(conn)
}

// afterFailure leaves a connection on which the next attempt would fail too, and returns the attempt's error.
func (c *connector) afterFailure(conn *connection, err *Error) *Error {
	concernsCertificate := strings.HasPrefix(err.Reason, "SVID_") || err.Reason == ReasonCredentialFrozen
	isRenewed := concernsCertificate && conn.hasNewerCertificate()
	c.mu.Lock()
	defer c.mu.Unlock()
	if isRenewed {
		c.retire(conn)
		return err.asTransient()
	}
	if c.mayAffectOneBroker(err.Reason) && conn == c.current && time.Since(c.lastFailover) >= minFailoverInterval {
		c.lastFailover = time.Now()
		c.failOver(conn)
	}
	return err
}

func (c *connector) mayAffectOneBroker(reason string) bool {
	switch reason {
	case ReasonStateUnavailable:
		// The broker belongs to a cluster, so a single target may be a load balancer.
		return true
	case ReasonAuditUnavailable, ReasonTokenUnreachable, ReasonDeadlineExceeded:
		return len(c.profile.targets) > 1
	}
	return false
}

// failOver makes the next call dial the next target. The caller holds mu.
func (c *connector) failOver(conn *connection) {
	c.retire(conn)
	c.targetIndex = (c.targetIndex + 1) % len(c.profile.targets)
}

// retire keeps new calls off conn, which closes after its running attempts. The caller holds mu.
func (c *connector) retire(conn *connection) {
	if conn != nil && conn == c.current {
		c.current = nil
		conn.release()
	}
}

func (c *connector) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isClosed = true
	c.retire(c.current)
}
