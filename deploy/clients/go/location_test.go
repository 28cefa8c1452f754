package lastmile

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var tokenEvidence = fields{"from": "file", "path": "token"}

func wantHidden(t *testing.T, secret string, value any) {
	t.Helper()
	if text := fmt.Sprintf("%[1]v %+[1]v %#[1]v %[1]s", value); strings.Contains(text, secret) {
		t.Errorf("%q shows %q", text, secret)
	}
}

func TestProfileHoldsPEMText(t *testing.T) {
	s := newSite(t)
	text := func(name string) string { return string(must(os.ReadFile(filepath.Join(s.directory, name)))) }
	key := text("svid.key")
	client := must(s.connect(fields{"certificate": text("svid.pem"), "key": key, "trustBundle": text("bundle.pem")}))
	wantHidden(t, strings.Split(key, "\n")[2], client.connector.profile)
	must(s.connect(fields{"certificate": nil, "key": key, "evidence": tokenEvidence}))
	s.write("Odd name", []byte(key))
	must(s.connect(fields{"key": "Odd name"}))
}

func TestErrorsNamePathsButNoSecrets(t *testing.T) {
	var cases struct {
		Paths          []string
		Content, Words []struct{ Value, Secret string }
	}
	if err := json.Unmarshal(must(os.ReadFile("../secret-paths.json")), &cases); err != nil {
		t.Fatal(err)
	}
	s := newSite(t)
	for _, path := range cases.Paths {
		_, err := s.connect(fields{"key": path})
		if message := wantError(t, err, "SVID_MISSING", PerformedNo).Message; !strings.Contains(message, filepath.Clean(path)) {
			t.Errorf("%q lacks %q", message, path)
		}
	}
	for _, c := range append(cases.Words, cases.Content...) {
		for _, field := range []string{"certificate", "key", "trustBundle"} {
			_, err := s.connect(fields{field: c.Value})
			if err == nil {
				t.Errorf("%s: accepted %q", field, c.Value)
			}
			wantHidden(t, c.Secret, err)
		}
		_, err := readJWT(must(parseTokenFile(fields{"from": "file", "path": c.Value}, s.directory)).path)
		wantHidden(t, c.Secret, err)
		_, err = selfSign(pemLocation(filepath.Join(s.directory, "absent"), c.Value))
		wantHidden(t, c.Secret, err)
	}
	for _, c := range cases.Content {
		_, err := Connect(c.Value, WithInstance(s.directory))
		wantHidden(t, c.Secret, wantError(t, err, "REQUEST_INVALID", PerformedNo))
	}
}
