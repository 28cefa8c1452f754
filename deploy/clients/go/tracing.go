package lastmile

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	pb "lastmile.example/lastmile/lastmilev1"
)

const traceparentKey = "traceparent"

// The broker ignores a longer value, and one that is not UTF-8 would end the stream for all other calls.
var streamableTraceparent = regexp.MustCompile(`^[ -~]{1,128}$`)

// traced runs a call and its retries in a child of the context's OpenTelemetry span, if there is one.
// The span omits key names, and error messages, which may contain them.
func traced(ctx context.Context, request proto.Message, run func(context.Context) *Error) *Error {
	parent := trace.SpanFromContext(ctx)
	if !parent.SpanContext().IsValid() {
		return run(ctx)
	}
	method := pb.KeyUse_ServiceDesc.ServiceName + "/" + strings.TrimSuffix(string(proto.MessageName(request).Name()), "Request")
	ctx, span := parent.TracerProvider().Tracer("lastmile-client").Start(ctx, method,
		trace.WithSpanKind(trace.SpanKindClient),
		trace.WithAttributes(attribute.String("rpc.system.name", "grpc"), attribute.String("rpc.method", method)))
	defer span.End()
	err := run(withTraceparent(ctx, span.SpanContext()))
	if err != nil {
		span.SetAttributes(attribute.String("error.type", err.Reason))
		span.SetStatus(codes.Error, err.Reason)
	}
	return err
}

// withTraceparent adds W3C Trace Context to the outgoing metadata, unless the caller has set it.
func withTraceparent(ctx context.Context, span trace.SpanContext) context.Context {
	if len(traceparents(ctx)) > 0 {
		return ctx
	}
	value := fmt.Sprintf("00-%s-%s-%s", span.TraceID(), span.SpanID(), span.TraceFlags()&trace.FlagsSampled)
	return metadata.AppendToOutgoingContext(ctx, traceparentKey, value)
}

// streamedTraceparent returns the value for a stream's message, which has no metadata of its own.
func streamedTraceparent(ctx context.Context) string {
	values := traceparents(ctx)
	if len(values) != 1 || !streamableTraceparent.MatchString(values[0]) {
		return ""
	}
	return values[0]
}

func traceparents(ctx context.Context) []string {
	outgoing, _ := metadata.FromOutgoingContext(ctx)
	return outgoing[traceparentKey]
}
