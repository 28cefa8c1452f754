/** Declares the messages of Kubernetes' KMS v2 and ExternalJWTSigner APIs, with only the fields that the agent uses. */

import protobuf from 'protobufjs';
import { type Caller, decoded, type GrpcServer } from '../grpc/server.ts';

const { root } = protobuf.parse(`syntax = "proto3";
message StatusRequest {}
message StatusResponse { string version = 1; string healthz = 2; string key_id = 3; }
message EncryptRequest { bytes plaintext = 1; string uid = 2; }
message EncryptResponse { bytes ciphertext = 1; string key_id = 2; }
message DecryptRequest { bytes ciphertext = 1; string uid = 2; string key_id = 3; }
message DecryptResponse { bytes plaintext = 1; }

message MetadataRequest {}
message MetadataResponse { int64 max_token_expiration_seconds = 1; }
message SignRequest { string claims = 1; }
message SignResponse { string header = 1; string signature = 2; }
message FetchKeysRequest {}
message FetchKeysResponse { repeated Key keys = 1; Timestamp data_timestamp = 2; int64 refresh_hint_seconds = 3; }
message Key { string key_id = 1; bytes key = 2; }
message Timestamp { int64 seconds = 1; }`);

export type Methods = Readonly<Record<string, (request: never, caller: Caller) => Promise<object>>>;

export function addMethods(server: GrpcServer, service: string, methods: Methods): void {
  for (const [name, handle] of Object.entries(methods)) {
    const [requests, responses] = [root.lookupType(`${name}Request`), root.lookupType(`${name}Response`)];
    // Unlike the default reader for a Buffer, this one rejects a truncated string.
    const decode = (bytes: Uint8Array): never => requests.decode(new protobuf.Reader(bytes)) as never;
    server.unary(`/${service}/${name}`, async (bytes, caller) => {
      const response = await handle(decoded({ decode }, bytes), caller);
      return responses.encode(response).finish() as Buffer;
    });
  }
}
