package lastmile

import (
	"bytes"
	"encoding/binary"
	"os"
	"strings"
	"unicode/utf16"
)

// readText returns a file as UTF-8 without a byte-order mark. The file is UTF-8, or UTF-16 with a mark.
func readText(path string) ([]byte, error) {
	content, err := os.ReadFile(path)
	switch {
	case bytes.HasPrefix(content, []byte{0xff, 0xfe}):
		content = fromUTF16(binary.LittleEndian, content)
	case bytes.HasPrefix(content, []byte{0xfe, 0xff}):
		content = fromUTF16(binary.BigEndian, content)
	}
	return withoutBOM(content), err
}

func fromUTF16(order binary.ByteOrder, content []byte) []byte {
	units := make([]uint16, len(content)/2)
	for i := range units {
		units[i] = order.Uint16(content[2*i:])
	}
	return []byte(string(utf16.Decode(units)))
}

func withoutBOM(text []byte) []byte { return bytes.TrimPrefix(text, []byte("\ufeff")) }

// lineFeeds ends lines as encoding/pem expects. Concatenated files can have a byte-order mark before each block.
var lineFeeds = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "\n")
