package lastmile

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

var (
	errInvalidText = errors.New("it is not valid text, so it is damaged or in another encoding, such as Windows-1252: save it as UTF-8")
	errNUL         = errors.New("it contains NUL characters, so it is binary, UTF-32, or UTF-16 without a byte-order mark: save it as UTF-8")
)

// decode returns UTF-8 without a byte-order mark. The content is UTF-8, or UTF-16 with a mark. Invalid bytes pass,
// because those outside PEM blocks are ignored.
func decode(content []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), content)
	if bytes.Contains(text, []byte{0}) {
		return nil, errNUL
	}
	return text, err
}

// decodeText is like decode, but refuses invalid text.
func decodeText(content []byte) ([]byte, error) {
	text, err := decode(content)
	if bytes.ContainsRune(text, utf8.RuneError) {
		return nil, errInvalidText
	}
	return text, err
}

// readDecoded reads a file with decode or decodeText.
func readDecoded(path string, decoder func([]byte) ([]byte, error)) ([]byte, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return decoder(content)
}

// lineFeeds ends lines as encoding/pem expects. Concatenated files can have a byte-order mark before each block.
var lineFeeds = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "\n")
