package lastmile

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const maxTokenFiles = 4

var (
	profileNamePattern = regexp.MustCompile(`^[\w-]+$`)
	spiffeIDPattern    = regexp.MustCompile(`^spiffe://([a-z0-9._-]{1,255})(?:/[a-zA-Z0-9._-]+)*$`)
)

// profile is a validated client profile. Its paths are absolute.
type profile struct {
	targets                         []string
	brokerID, trustDomain, spiffeID string
	certificate, key, trustBundle   *location
	tokens                          []tokenFile
}

// tokenFile is a source of evidence.
type tokenFile struct {
	path *location
	kind string
}

func defaultInstance() string {
	if directory, ok := os.LookupEnv("LASTMILE_INSTANCE"); ok {
		return directory
	}
	if !exists(".lastmile") && exists("/etc/lastmile/lastmile.yaml") {
		return "/etc/lastmile"
	}
	return ".lastmile"
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// readProfile reads client/NAME.json. hasSource is true if the caller supplies the SVID.
func readProfile(instance, name string, hasSource bool) (*profile, error) {
	if !profileNamePattern.MatchString(name) {
		return nil, fmt.Errorf("%q is not a valid profile name", shownName(name))
	}
	instance, err := filepath.Abs(instance)
	if err != nil {
		return nil, err
	}
	file := filepath.Join(instance, "client", name+".json")
	text, err := os.ReadFile(file)
	if err != nil {
		if shownName(name) != name || !looksLikePath(file) {
			file = notShown
		}
		const advice = "select its instance with WithInstance or LASTMILE_INSTANCE"
		return nil, fmt.Errorf("cannot read the profile: open %s: %w; %s", file, withoutPath(err), advice)
	}
	return parseProfile(text, file, instance, hasSource)
}

// parseProfile validates a profile's JSON. Its errors call the profile origin.
func parseProfile(content []byte, origin, instance string, hasSource bool) (*profile, error) {
	text, err := decodeText(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", origin, err)
	}
	var fields map[string]any
	if err := json.Unmarshal(text, &fields); err != nil {
		// The parser's message quotes the text.
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			return nil, fmt.Errorf("%s is not a JSON object in UTF-8: invalid syntax at byte %d", origin, syntax.Offset)
		}
		return nil, fmt.Errorf("%s is not a JSON object in UTF-8", origin)
	}
	p := &profile{}
	for _, field := range slices.Sorted(maps.Keys(fields)) {
		if err := p.set(field, fields[field], instance, hasSource); err != nil {
			return nil, fmt.Errorf("%s: %s: %w", origin, field, err)
		}
	}
	if err := p.checkOneIdentity(hasSource); err != nil {
		return nil, fmt.Errorf("%s: %w", origin, err)
	}
	if field := p.missingField(hasSource); field != "" {
		return nil, fmt.Errorf("%s: %s: is missing", origin, field)
	}
	return p, nil
}

func (p *profile) set(field string, value any, instance string, hasSource bool) (err error) {
	switch field {
	case "target":
		p.targets, err = parseTargets(value)
	case "brokerId":
		p.brokerID, p.trustDomain, err = parseSPIFFEID(value)
	case "spiffeId":
		p.spiffeID, _, err = parseSPIFFEID(value)
	case "certificate":
		p.certificate, err = parseLocation(value, instance, pemLocation)
	case "key":
		p.key, err = parseLocation(value, instance, pemLocation)
	case "trustBundle":
		p.trustBundle, err = parseLocation(value, instance, pemLocation)
	case "evidence":
		p.tokens, err = parseEvidence(value, instance)
	case "workloadApi":
		if !hasSource {
			return errors.New("pass go-spiffe's X509Source with spiffe.WithSource, or use lastmile-agent")
		}
	case "proof":
		if value != "when-required" && value != "never" {
			return errors.New("must be when-required or never: only lastmile-agent signs requests")
		}
	case "onBehalfOf", "statements", "statementSubject", "login":
		return errors.New("this library lacks the feature; lastmile-agent has it")
	case "control", "controls", "archive", "brokerDnsName", "maintained":
		// These are for other clients and for people.
	default:
		return errors.New("this library does not know the setting; remove it")
	}
	return err
}

func (p *profile) checkOneIdentity(hasSource bool) error {
	// The broker binds a token to the first key that presents it, so a renewed key would replay the token.
	if p.tokens != nil && (hasSource || p.certificate != nil) {
		return errors.New("evidence: this library cannot use it beside a certificate or a SPIFFE source; lastmile-agent can")
	}
	switch {
	case !hasSource:
		return nil
	case p.certificate != nil:
		return errors.New("certificate: the SPIFFE source supplies it; remove it")
	case p.key != nil:
		return errors.New("key: the SPIFFE source supplies it; remove it")
	case p.trustBundle != nil:
		return errors.New("trustBundle: the SPIFFE source supplies it; remove it")
	}
	return nil
}

func (p *profile) missingField(hasSource bool) string {
	switch {
	case p.targets == nil:
		return "target"
	case p.brokerID == "":
		return "brokerId"
	case hasSource:
		return ""
	case p.certificate == nil && p.tokens == nil:
		return "certificate"
	case p.certificate != nil && p.key == nil:
		return "key"
	case p.trustBundle == nil:
		return "trustBundle"
	}
	return ""
}

func parseTargets(value any) ([]string, error) {
	text, _ := value.(string)
	var targets []string
	for target := range strings.SplitSeq(text, ",") {
		target = strings.TrimSpace(target)
		host, port, _ := net.SplitHostPort(target)
		number, err := strconv.ParseUint(port, 10, 16)
		if err != nil || number == 0 || host == "" || strings.Contains(host, "/") {
			return nil, errors.New("must be host:port, or several with commas")
		}
		targets = append(targets, target)
	}
	return targets, nil
}

func parseSPIFFEID(value any) (id, trustDomain string, err error) {
	id, _ = value.(string)
	match := spiffeIDPattern.FindStringSubmatch(id)
	if match == nil {
		return "", "", errors.New("must be a SPIFFE ID")
	}
	return id, match[1], nil
}

func parseLocation(value any, instance string, locate func(instance, written string) *location) (*location, error) {
	written, _ := value.(string)
	if written == "" {
		return nil, errors.New("must be a file name")
	}
	return locate(instance, written), nil
}

func parseEvidence(value any, instance string) ([]tokenFile, error) {
	sources, isList := value.([]any)
	if !isList {
		sources = []any{value}
	}
	if len(sources) == 0 || len(sources) > maxTokenFiles {
		return nil, fmt.Errorf("give 1 to %d sources", maxTokenFiles)
	}
	var tokens []tokenFile
	for _, source := range sources {
		token, err := parseTokenFile(source, instance)
		if err != nil {
			return nil, err
		}
		tokens = append(tokens, token)
	}
	return tokens, nil
}

func parseTokenFile(value any, instance string) (tokenFile, error) {
	fields, _ := value.(map[string]any)
	switch from := fields["from"]; from {
	case "file":
	case "variable", "github", "workload-api", "command", "tpm":
		return tokenFile{}, fmt.Errorf("this library lacks the source %q; lastmile-agent has it", from)
	default:
		return tokenFile{}, errors.New(`each source must be an object with "from": "file"`)
	}
	for field := range fields {
		if field != "from" && field != "path" && field != "kind" {
			return tokenFile{}, fmt.Errorf("a source from a file has no field %q", field)
		}
	}
	path, err := parseLocation(fields["path"], instance, fileLocation)
	if err != nil {
		return tokenFile{}, fmt.Errorf("path: %w", err)
	}
	switch fields["kind"] {
	case nil, "oidc":
		return tokenFile{path, "oidc"}, nil
	case "jwt-svid":
		return tokenFile{path, "jwt-svid"}, nil
	}
	return tokenFile{}, errors.New("kind: must be oidc or jwt-svid")
}
