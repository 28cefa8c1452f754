package lastmile

import (
	"fmt"
	"slices"
	"testing"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"

	pb "lastmile.example/lastmile/lastmilev1"
)

const handSet = "00-11111111111111111111111111111111-2222222222222222-01"

func TestEachStreamedCallIsAChildOfItsOwnSpan(t *testing.T) {
	s := newStreamTest(t)
	recorder := tracetest.NewSpanRecorder()
	tracer := sdk.NewTracerProvider(sdk.WithSpanProcessor(recorder)).Tracer("service")
	for i := range 2 {
		ctx, parent := tracer.Start(patient(t), "request")
		request, done := s.start(ctx)
		request.refuse(refusal("POLICY_DENIED", PerformedNo))
		<-done
		span := recorder.Ended()[i]
		if want := fmt.Sprintf("00-%s-%s-01", parent.SpanContext().TraceID(), span.SpanContext().SpanID()); request.Traceparent != want {
			t.Errorf("got %q, want %q", request.Traceparent, want)
		}
		if !span.Parent().Equal(parent.SpanContext()) {
			t.Errorf("got the parent %v", span.Parent())
		}
		if span.Name() != "lastmile.v1.KeyUse/Sign" || span.Status().Description != ReasonPolicyDenied {
			t.Errorf("got %s with %v", span.Name(), span.Status())
		}
	}
}

func TestStreamCarriesAHandSetTraceparentUnlessThatWouldBreakIt(t *testing.T) {
	for value, want := range map[string]string{handSet: handSet, "\xff": ""} {
		ctx := metadata.AppendToOutgoingContext(patient(t), "traceparent", value)
		if got := streamedTraceparent(ctx); got != want {
			t.Fatalf("got %q, want %q", got, want)
		}
		if request, _ := newStreamTest(t).start(ctx); request.Traceparent != want {
			t.Errorf("sent %q, want %q", request.Traceparent, want)
		}
	}
}

func TestUnaryCallSendsOneTraceparent(t *testing.T) {
	broker := newContextBroker()
	client := clientOf(t, broker)
	unsampled := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{15: 1}, SpanID: trace.SpanID{7: 2}})
	ctx := trace.ContextWithRemoteSpanContext(patient(t), unsampled)
	must(client.MAC(patient(t), &pb.MacRequest{}))
	must(client.MAC(ctx, &pb.MacRequest{}))
	must(client.MAC(metadata.AppendToOutgoingContext(ctx, "traceparent", handSet), &pb.MacRequest{}))
	for _, want := range [][]string{nil, {fmt.Sprintf("00-%032d-%016d-00", 1, 2)}, {handSet}} {
		if got := metadata.ValueFromIncomingContext(<-broker.contexts, "traceparent"); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
