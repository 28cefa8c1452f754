// Package lastmilev1 has the messages and gRPC stubs of the workload API. generate.sh writes every file but this one.
package lastmilev1

import (
	"log/slog"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// stringWithoutSecrets is every message's String method. It omits all bytes, credentials and JWTs.
func stringWithoutSecrets(message proto.Message) string {
	shown := proto.Clone(message)
	clearSecrets(shown.ProtoReflect())
	return prototext.MarshalOptions{}.Format(shown)
}

// logValue spares the generated files an import.
type logValue = slog.Value

// logValueWithoutSecrets is every message's LogValue method. Without it, slog's JSON handler would write all fields.
func logValueWithoutSecrets(message proto.Message) logValue {
	return slog.StringValue(stringWithoutSecrets(message))
}

func clearSecrets(message protoreflect.Message) {
	message.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		switch {
		case field.Kind() == protoreflect.BytesKind, field.Name() == "credential", field.Name() == "jwt":
			message.Clear(field)
		case field.Message() == nil, field.IsMap():
		case field.IsList():
			for i := range value.List().Len() {
				clearSecrets(value.List().Get(i).Message())
			}
		default:
			clearSecrets(value.Message())
		}
		return true
	})
}
