package lastmile

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"time"
)

const defaultTimeout = 5 * time.Second

// Option is an option of [Connect], [ConnectProfile] and [ConnectJSON].
type Option func(*options)

type options struct {
	instance    string
	source      Source
	timeout     time.Duration
	allowsAESV3 bool
	cache       *dataKeyCache
}

func applyOptions(instance string, with []Option) options {
	o := options{instance: instance, timeout: defaultTimeout}
	for _, option := range with {
		option(&o)
	}
	return o
}

// WithInstance sets the instance directory, where a profile's relative paths start. For [Connect], the default is
// LASTMILE_INSTANCE, else ./.lastmile, or /etc/lastmile if only that exists. Otherwise it is the working directory.
func WithInstance(directory string) Option {
	return func(o *options) { o.instance = directory }
}

// WithSource takes the certificate and the trust bundle from source. The profile must name no other identity.
func WithSource(source Source) Option {
	return func(o *options) { o.source = source }
}

// WithTimeout limits each call whose context has no deadline, including its retries. The default is 5 seconds.
func WithTimeout(timeout time.Duration) Option {
	return func(o *options) { o.timeout = timeout }
}

// WithDataKeyCache lets Seal and Open use each data key for up to maxUses values, until maxAge after its request.
// The broker neither audits nor limits those uses. See docs/guides/encrypt-fields.md.
func WithDataKeyCache(maxAge time.Duration, maxUses int) Option {
	return func(o *options) { o.cache = newDataKeyCache(maxAge, maxUses) }
}

// AllowAESEnvelopeV3 lets Open read envelopes of version 3 under an AES key, which can be forged, until the stored ones
// are converted. See docs/guides/encrypt-fields.md.
func AllowAESEnvelopeV3() Option {
	return func(o *options) { o.allowsAESV3 = true }
}

// RefuseAESEnvelopeV3 has no effect.
func RefuseAESEnvelopeV3() Option {
	return func(*options) {}
}

// Profile is a client profile in code. Packages fmt and log/slog print only its Target and BrokerID.
type Profile struct {
	// Target is host:port, or several with commas.
	Target string `json:"target,omitempty"`
	// BrokerID is the brokers' SPIFFE ID.
	BrokerID string `json:"brokerId,omitempty"`
	// SPIFFEID, if set, is the ID that the SVID of [WithSource] must have.
	SPIFFEID string `json:"spiffeId,omitempty"`
	// Certificate, Key and TrustBundle are each a path or PEM text.
	Certificate string `json:"certificate,omitempty"`
	Key         string `json:"key,omitempty"`
	TrustBundle string `json:"trustBundle,omitempty"`
	// Evidence lists the tokens that identify a workload without a Certificate.
	Evidence []Evidence `json:"evidence,omitempty"`
}

// Evidence is the source of a token, such as a Kubernetes service account's.
type Evidence struct {
	// From must be "file".
	From string `json:"from"`
	Path string `json:"path"`
	// Kind is "oidc", which is the default, or "jwt-svid".
	Kind string `json:"kind,omitempty"`
}

// Format implements fmt.Formatter, so that no verb prints a private key.
func (p Profile) Format(out fmt.State, _ rune) {
	fmt.Fprintf(out, "lastmile.Profile{Target: %q, BrokerID: %q}", p.Target, p.BrokerID)
}

// LogValue implements slog.LogValuer, because slog's JSON handler ignores Format.
func (p Profile) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(p)) }

// Connect reads the client profile client/NAME.json and its certificate. The first call dials.
func Connect(name string, with ...Option) (*Client, error) {
	o := applyOptions(defaultInstance(), with)
	p, err := readProfile(o.instance, name, o.source != nil)
	if err != nil {
		return nil, invalid("%v", err)
	}
	return newClient(p, o)
}

// ConnectProfile is like [Connect], for a profile in code.
func ConnectProfile(profile Profile, with ...Option) (*Client, error) {
	text, err := json.Marshal(profile)
	if err != nil {
		return nil, invalid("%v", err)
	}
	return ConnectJSON(text, with...)
}

// ConnectJSON is like [Connect], for the text of a profile, such as one from a secret store or the test container.
func ConnectJSON(text []byte, with ...Option) (*Client, error) {
	o := applyOptions(".", with)
	directory, err := filepath.Abs(o.instance)
	if err != nil {
		return nil, invalid("%v", err)
	}
	p, err := parseProfile(text, "the profile", directory, o.source != nil)
	if err != nil {
		return nil, invalid("%v", err)
	}
	return newClient(p, o)
}

func newClient(p *profile, o options) (*Client, error) {
	if o.timeout <= 0 {
		return nil, invalid("WithTimeout needs a positive duration, not %v", o.timeout)
	}
	if o.cache != nil && (o.cache.maxAge <= 0 || o.cache.maxUses < 1) {
		return nil, invalid("WithDataKeyCache needs a positive duration and number of uses")
	}
	source := o.source
	if source == nil {
		source = fileSource(p)
	} else if p.spiffeID != "" {
		source = requireID(source, p.spiffeID)
	}
	if _, _, err := source(p.trustDomain); err != nil {
		if missing, ok := errors.AsType[*Error](err); ok {
			return nil, missing
		}
		return nil, unsent(ReasonSVIDInvalid, "%v", err)
	}
	return &Client{
		// A random first target spreads the clients over the brokers.
		connector:   &connector{profile: p, source: source, targetIndex: rand.N(len(p.targets))},
		timeout:     o.timeout,
		allowsAESV3: o.allowsAESV3,
		cache:       o.cache,
	}, nil
}
