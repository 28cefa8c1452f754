package lastmile

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
)

// Fixed flow-control windows turn off gRPC's bandwidth probe, which answers responses with a ping and a window update.
const windowBytes = 1 << 20

// connection is a gRPC channel to one target, with the credential and the stream that belong to it.
type connection struct {
	target   string
	profile  *profile
	source   Source
	channel  *grpc.ClientConn
	attester attester
	streams  signStreams

	// dialed is closed once dialErr is set.
	dialed  chan struct{}
	dialErr *Error
	// certificate and handshakeErr describe the latest attempt to connect. gRPC reports only UNAVAILABLE.
	certificate  atomic.Pointer[tls.Certificate]
	handshakeErr atomic.Pointer[Error]
	// users counts the running attempts, plus one while new calls use this connection.
	users atomic.Int64
}

// errRejected is the result of a dial that the server ended after TLS, which is how TLS 1.3 rejects a client.
var errRejected = unreachable("the server closed the connection after the TLS handshake")

// newConnection returns a connection with one user. It does not dial.
func newConnection(target string, p *profile, source Source) (*connection, error) {
	c := &connection{target: target, profile: p, source: source, dialed: make(chan struct{})}
	c.attester.attest = c.attest
	c.users.Store(1)
	var err error
	c.channel, err = grpc.NewClient("passthrough:///"+target,
		// With its own dialer, gRPC also ignores https_proxy.
		grpc.WithContextDialer(c.dialTCP),
		grpc.WithTransportCredentials(handshaker{credentials.NewTLS(nil), c}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second, PermitWithoutStream: true}),
		grpc.WithStaticStreamWindowSize(windowBytes),
		grpc.WithStaticConnWindowSize(windowBytes),
		// Transparent retries stay on.
		grpc.WithDisableRetry())
	return c, err
}

func (c *connection) release() {
	if c.users.Add(-1) == 0 {
		// Closing can wait for a blocked socket.
		go c.channel.Close()
	}
}

// dial connects, and returns why that failed.
func (c *connection) dial(timeout time.Duration) *Error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for {
		state := c.channel.GetState()
		switch state {
		case connectivity.Ready:
			return nil
		case connectivity.Idle:
			c.channel.Connect()
		case connectivity.TransientFailure, connectivity.Shutdown:
			if err := c.handshakeErr.Load(); err != nil {
				return err
			}
			return unreachable("cannot connect to %s", c.target)
		}
		if !c.channel.WaitForStateChange(ctx, state) {
			return unreachable("no broker answers at %s within %v", c.target, timeout)
		}
	}
}

// isLost is true once the connection has broken, or the broker has sent GOAWAY.
func (c *connection) isLost() bool {
	select {
	case <-c.dialed:
		return c.channel.GetState() != connectivity.Ready
	default:
		return false
	}
}

// hasNewerCertificate is true if a new connection would present another certificate.
func (c *connection) hasNewerCertificate() bool {
	certificate, _, err := c.source(c.profile.trustDomain)
	return err == nil && !certificate.Leaf.Equal(c.certificate.Load().Leaf)
}

func (c *connection) dialTCP(ctx context.Context, address string) (net.Conn, error) {
	socket, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		c.handshakeErr.Store(unreachable("no broker answers at %s: %v", c.target, err))
	}
	return socket, err
}

// handshaker is gRPC's TLS with the current certificate and trust bundle. It records why a handshake failed.
type handshaker struct {
	credentials.TransportCredentials
	*connection
}

func (h handshaker) Clone() credentials.TransportCredentials { return h }

func (h handshaker) ClientHandshake(ctx context.Context, authority string, socket net.Conn) (net.Conn, credentials.AuthInfo, error) {
	certificate, roots, err := h.source(h.profile.trustDomain)
	if err != nil {
		// A SPIFFE source may recover.
		h.handshakeErr.Store(unsent(ReasonSVIDInvalid, "%v", err).asTransient())
		return nil, nil, err
	}
	h.certificate.Store(certificate)
	config := &tls.Config{
		MinVersion:           tls.VersionTLS13,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate, nil },
		// The default verification needs a host name, which an SVID need not have. VerifyConnection replaces it.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			if err := verifyBroker(state.PeerCertificates, roots, h.profile.brokerID); err != nil {
				return unsent(ReasonBrokerUntrusted, "refused to connect to %s: %v", h.target, err)
			}
			return nil
		},
	}
	secure, info, err := credentials.NewTLS(config).ClientHandshake(ctx, authority, socket)
	h.handshakeErr.Store(explainHandshake(err, h.target))
	return secure, info, err
}

// explainHandshake returns the error to report if the channel fails after a handshake with this result.
func explainHandshake(err error, target string) *Error {
	if err == nil {
		return errRejected
	}
	if untrusted, ok := errors.AsType[*Error](err); ok {
		return untrusted
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return unsent(ReasonProtocolMismatch, "%s does not speak TLS 1.3: %v", target, err)
	}
	return unreachable("the TLS handshake with %s failed: %v", target, err)
}
