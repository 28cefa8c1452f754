package lastmile

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

type fields = map[string]any

func TestProfileIsRefusedByName(t *testing.T) {
	s := newSite(t)
	file := fields{"from": "file", "path": "token"}
	for want, changes := range map[string]fields{
		"proof: must be":                  {"proof": "always"},
		"onBehalfOf: this library lacks":  {"onBehalfOf": file},
		"statements: this library lacks":  {"statements": []any{}},
		"login: this library lacks":       {"login": fields{}},
		"workloadApi: pass":               {"workloadApi": true},
		"brokerID: this library does not": {"brokerID": testBroker},
		"brokerId: must be":               {"brokerId": "broker"},
		"brokerId: is missing":            {"brokerId": nil},
		"target: must be":                 {"target": "a:1,unix:/run/socket"},
		"target: is missing":              {"target": nil},
		"certificate: is missing":         {"certificate": nil},
		"key: is missing":                 {"key": nil},
		"trustBundle: is missing":         {"trustBundle": nil},
		"trustBundle: must be":            {"trustBundle": ""},
		`"github"; lastmile-agent`:        {"evidence": []any{file, fields{"from": "github"}}},
		"source; lastmile-agent can":      {"evidence": file},
		"evidence: give 1 to 4":           {"evidence": []any{}},
		"evidence: each source":           {"evidence": fields{"from": []any{}}},
		`no field "audience"`:             {"evidence": fields{"from": "file", "path": "token", "audience": "a"}},
		"kind: must be":                   {"evidence": fields{"from": "file", "path": "token", "kind": "nitro"}},
	} {
		_, err := s.connect(changes)
		if message := wantError(t, err, "REQUEST_INVALID", PerformedNo).Message; !strings.Contains(message, want) {
			t.Errorf("%q lacks %q", message, want)
		}
	}
}

func TestProfileNameCannotLeaveTheDirectory(t *testing.T) {
	s := newSite(t)
	must(s.connect(nil))
	_, err := Connect("../client/orders", WithInstance(s.directory))
	wantError(t, err, "REQUEST_INVALID", PerformedNo)
}

func TestKubernetesProfileFromAWindowsEditor(t *testing.T) {
	s := newSite(t)
	s.write("client/pod.json", []byte("\ufeff"+strings.ReplaceAll(`{
		"target": "a.example:7443, [::1]:7443", "brokerId": "`+testBroker+`", "brokerDnsName": "lastmile.internal",
		"spiffeId": "`+testWorkload+`", "trustBundle": "bundle.pem", "proof": "when-required", "key": "pod.key",
		"evidence": { "from": "file", "path": "token" }
	}`, "\n", "\r\n")))
	t.Setenv("LASTMILE_INSTANCE", s.directory)
	p := must(Connect("pod")).connector.profile
	if p.targets[1] != "[::1]:7443" || p.tokens[0].path.value() != s.directory+"/token" || p.tokens[0].kind != "oidc" {
		t.Errorf("got %+v", p)
	}
}

func TestSourceExcludesOtherIdentities(t *testing.T) {
	s := newSite(t)
	source := WithSource(must(s.connect(nil)).connector.source)
	for field, value := range (fields{
		"certificate": "svid.pem", "key": "svid.key", "trustBundle": "bundle.pem", "evidence": fields{"from": "file", "path": "token"},
	}) {
		changes := fields{"certificate": nil, "key": nil, "trustBundle": nil}
		changes[field] = value
		_, err := s.connect(changes, source)
		if message := wantError(t, err, "REQUEST_INVALID", PerformedNo).Message; !strings.Contains(message, ": "+field+": ") {
			t.Errorf("%q lacks %q", message, field)
		}
	}
}

func inUTF16(order binary.AppendByteOrder, text string) (encoded []byte) {
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		encoded = order.AppendUint16(encoded, unit)
	}
	return encoded
}

func TestFilesAreReadAsEditorsAndShellsSaveThem(t *testing.T) {
	for form, encode := range map[string]func(string) []byte{
		"UTF-16LE with CRLF": func(text string) []byte { return inUTF16(binary.LittleEndian, strings.ReplaceAll(text, "\n", "\r\n")) },
		"UTF-16BE":           func(text string) []byte { return inUTF16(binary.BigEndian, text) },
		"CR":                 func(text string) []byte { return []byte(strings.ReplaceAll(text, "\n", "\r")) },
	} {
		t.Run(form, func(t *testing.T) {
			s := newSite(t)
			const token = "e30.e30.c2ln"
			s.write("token", []byte(token+"\n"))
			must(s.connect(nil))
			for _, name := range []string{"client/orders.json", "bundle.pem", "svid.pem", "svid.key", "token"} {
				s.write(name, encode(string(must(os.ReadFile(filepath.Join(s.directory, name))))))
			}
			client, err := Connect("orders", WithInstance(s.directory))
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			if _, _, err := client.connector.source(""); err != nil {
				t.Error(err)
			}
			if read, err := readJWT(fileLocation(s.directory, "token")); string(read) != token {
				t.Errorf("got the token %q: %v", read, err)
			}
		})
	}
}

func TestInvalidTextIsRefusedExceptOutsidePEMBlocks(t *testing.T) {
	s := newSite(t)
	s.write("bundle.pem", append([]byte("# M\xfcller\n"), must(os.ReadFile(filepath.Join(s.directory, "bundle.pem")))...))
	if _, err := readBundle(fileLocation(s.directory, "bundle.pem")); err != nil {
		t.Error(err)
	}
	for content, cause := range map[string]string{
		"{\"key\": \"M\xfcller\"}":       "not valid text",
		"\ufeff{\"key\": \"M\xfcller\"}": "not valid text",
		"\xff\xfe{\x00\x00\xd8}\x00":     "not valid text",
		"{\x00}\x00":                     "UTF-16 without a byte-order mark",
	} {
		s.write("client/orders.json", []byte(content))
		if _, err := Connect("orders", WithInstance(s.directory)); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("the profile %q: got %v", content, err)
		}
		if _, err := readJWT(fileLocation(s.directory, "client/orders.json")); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("the token %q: got %v", content, err)
		}
	}
}

func TestHalfWrittenUTF16BundleIsRefused(t *testing.T) {
	s := newSite(t)
	one := inUTF16(binary.LittleEndian, string(must(os.ReadFile(filepath.Join(s.directory, "bundle.pem")))))
	s.write("bundle.pem", append(one, one[:101]...))
	if _, err := readBundle(fileLocation(s.directory, "bundle.pem")); err == nil || !strings.Contains(err.Error(), "incomplete") {
		t.Errorf("got %v", err)
	}
}
