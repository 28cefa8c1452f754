package lastmile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

const notShown = "<not shown: it may be a secret>"

// All clients have this rule. ../secret-paths.json has its cases.
var (
	pemHeader = regexp.MustCompile(`-----BEGIN [A-Z0-9 ]+-----`)
	// Parts of PEM, JSON, URLs, connection strings and padded base64.
	contentMark   = regexp.MustCompile(`[\x00-\x1f"=]|://|-----`)
	fileExtension = regexp.MustCompile(`\.(pem|key|crt|cer|cert|der|p8|pk8|p12|pfx|pub|asc|gpg|jwk|jwt|json|yaml|yml|txt|pin|pass|token)$`)
	rootedPath    = regexp.MustCompile(`^(\.\.?|~|\$\{?[A-Z_]+\}?|/[A-Z]?[a-z][a-z0-9._-]+)/`)
	lowerCasePath = regexp.MustCompile(`^([a-z._][a-z0-9._-]*)?(/[a-z0-9._-]+)+$`)
	usualFileName = regexp.MustCompile(`^((hsm|so|sa|id|tls|svid|client|broker)[-_])?(pin|token|key|jwt|cert|bundle|rsa|ecdsa|ed25519)(file|[-_]?[a-z0-9])?$`)
	longWord      = regexp.MustCompile(`[A-Za-z0-9]{24}`)
)

func looksRandom(text string) bool {
	if longWord.MatchString(text) {
		return true
	}
	return len(text) >= 32 && text != strings.ToLower(text) && text != strings.ToUpper(text)
}

// looksLikePath needs a positive sign of a path, because a PIN or a password can be any word.
func looksLikePath(value string) bool {
	switch {
	case contentMark.MatchString(value):
		return false
	case fileExtension.MatchString(value):
		return true
	case looksRandom(value[strings.LastIndex(value, "/")+1:]):
		return false
	}
	return rootedPath.MatchString(value) || lowerCasePath.MatchString(value) || usualFileName.MatchString(value)
}

// shownName returns what a message may say in place of a profile's name.
func shownName(name string) string {
	if contentMark.MatchString(name) || looksRandom(name) {
		return notShown
	}
	return name
}

// location is a file, or the PEM text that a profile has in its place. Neither it nor its errors print a secret.
type location struct {
	shown string
	// value returns the path or the text. It is a function because fmt prints unexported strings.
	value  func() string
	isText bool
}

func fileLocation(instance, written string) *location {
	path := written
	if !filepath.IsAbs(path) {
		path = filepath.Join(instance, path)
	}
	l := &location{shown: notShown, value: func() string { return path }}
	if looksLikePath(written) {
		l.shown = path
	}
	return l
}

func pemLocation(instance, written string) *location {
	if !pemHeader.MatchString(written) {
		return fileLocation(instance, written)
	}
	l := &location{shown: "<PEM text>", value: func() string { return written }, isText: true}
	if !strings.Contains(strings.TrimSpace(written), "\n") {
		l.shown = "<PEM text without line breaks>"
	}
	return l
}

func (l *location) String() string { return l.shown }

func (l *location) read(decoder func([]byte) ([]byte, error)) ([]byte, error) {
	if l.isText {
		return []byte(lineFeeds.Replace(l.value())), nil
	}
	text, err := readDecoded(l.value(), decoder)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", l, withoutPath(err))
	}
	return []byte(lineFeeds.Replace(string(text))), nil
}

// withoutPath returns the cause of a file operation's error.
func withoutPath(err error) error {
	if failure, ok := errors.AsType[*os.PathError](err); ok {
		return failure.Err
	}
	if failure, ok := errors.AsType[*os.LinkError](err); ok {
		return failure.Err
	}
	return err
}
