package lastmile

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	pb "lastmile.example/lastmile/lastmilev1"
)

func TestProfileInCodeConnectsAndPrintsNoKey(t *testing.T) {
	s := newSite(t)
	t.Chdir(s.directory)
	profile := Profile{
		Target: s.serve(&fakeBroker{}, presenting(issue(s.ca, testBroker))), BrokerID: testBroker,
		Certificate: s.directory + "/svid.pem", Key: string(must(os.ReadFile("svid.key"))), TrustBundle: "bundle.pem",
	}
	client := must(ConnectProfile(profile))
	defer client.Close()
	must(client.Sign(patient(t), &pb.SignRequest{}))
	if printed := fmt.Sprintf("%v %#v %+v", profile, profile, &profile); strings.Contains(printed, "PRIVATE") {
		t.Error("the key was printed")
	}

	pod := Profile{Target: profile.Target, BrokerID: testBroker, TrustBundle: "bundle.pem", Evidence: []Evidence{{From: "file", Path: "/token"}}}
	if token := must(ConnectProfile(pod)).connector.profile.tokens[0]; token.path.value() != "/token" {
		t.Errorf("got %v", token)
	}
}

func TestBadSettingsInCodeAreRefusedByName(t *testing.T) {
	for want, err := range map[string]error{
		"the profile: target: is missing":  errorOf(ConnectProfile(Profile{})),
		"the profile: proof: must be":      errorOf(ConnectJSON([]byte(`{"proof": "always"}`))),
		"the profile is not a JSON object": errorOf(ConnectJSON([]byte("there is no client"))),
		"WithTimeout needs":                errorOf(newSite(t).connect(nil, WithTimeout(0))),
	} {
		if message := wantError(t, err, ReasonRequestInvalid, PerformedNo).Message; !strings.Contains(message, want) {
			t.Errorf("%q lacks %q", message, want)
		}
	}
}

func TestClientTimeoutAppliesOnlyWithoutADeadline(t *testing.T) {
	broker := newContextBroker()
	client := clientOf(t, broker, WithTimeout(day))
	for want, ctx := range map[time.Duration]context.Context{day: t.Context(), 3 * day: within(t, 3*day)} {
		must(client.MAC(ctx, &pb.MacRequest{}))
		if deadline, _ := (<-broker.contexts).Deadline(); time.Until(deadline).Round(day) != want {
			t.Errorf("got %v, want %v from now", deadline, want)
		}
	}
}
