package lastmile

import (
	"strings"
	"testing"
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
