// Original file: broker/proto/lastmile/v1/attestation.proto

import type * as grpc from '@grpc/grpc-js'
import type { MethodDefinition } from '@grpc/proto-loader'
import type { AttestRequest as _lastmile_v1_AttestRequest, AttestRequest__Output as _lastmile_v1_AttestRequest__Output } from '../../lastmile/v1/AttestRequest.ts';
import type { AttestResponse as _lastmile_v1_AttestResponse, AttestResponse__Output as _lastmile_v1_AttestResponse__Output } from '../../lastmile/v1/AttestResponse.ts';
import type { GetChallengeRequest as _lastmile_v1_GetChallengeRequest, GetChallengeRequest__Output as _lastmile_v1_GetChallengeRequest__Output } from '../../lastmile/v1/GetChallengeRequest.ts';
import type { GetChallengeResponse as _lastmile_v1_GetChallengeResponse, GetChallengeResponse__Output as _lastmile_v1_GetChallengeResponse__Output } from '../../lastmile/v1/GetChallengeResponse.ts';
import type { GetIdentityRequest as _lastmile_v1_GetIdentityRequest, GetIdentityRequest__Output as _lastmile_v1_GetIdentityRequest__Output } from '../../lastmile/v1/GetIdentityRequest.ts';
import type { GetIdentityResponse as _lastmile_v1_GetIdentityResponse, GetIdentityResponse__Output as _lastmile_v1_GetIdentityResponse__Output } from '../../lastmile/v1/GetIdentityResponse.ts';
import type { RenewCertificateRequest as _lastmile_v1_RenewCertificateRequest, RenewCertificateRequest__Output as _lastmile_v1_RenewCertificateRequest__Output } from '../../lastmile/v1/RenewCertificateRequest.ts';
import type { RenewCertificateResponse as _lastmile_v1_RenewCertificateResponse, RenewCertificateResponse__Output as _lastmile_v1_RenewCertificateResponse__Output } from '../../lastmile/v1/RenewCertificateResponse.ts';

export interface AttestationClient extends grpc.Client {
  Attest(argument: _lastmile_v1_AttestRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AttestResponse__Output>): grpc.ClientUnaryCall;
  Attest(argument: _lastmile_v1_AttestRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_AttestResponse__Output>): grpc.ClientUnaryCall;
  Attest(argument: _lastmile_v1_AttestRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AttestResponse__Output>): grpc.ClientUnaryCall;
  Attest(argument: _lastmile_v1_AttestRequest, callback: grpc.requestCallback<_lastmile_v1_AttestResponse__Output>): grpc.ClientUnaryCall;
  attest(argument: _lastmile_v1_AttestRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AttestResponse__Output>): grpc.ClientUnaryCall;
  attest(argument: _lastmile_v1_AttestRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_AttestResponse__Output>): grpc.ClientUnaryCall;
  attest(argument: _lastmile_v1_AttestRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_AttestResponse__Output>): grpc.ClientUnaryCall;
  attest(argument: _lastmile_v1_AttestRequest, callback: grpc.requestCallback<_lastmile_v1_AttestResponse__Output>): grpc.ClientUnaryCall;
  
  GetChallenge(argument: _lastmile_v1_GetChallengeRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetChallengeResponse__Output>): grpc.ClientUnaryCall;
  GetChallenge(argument: _lastmile_v1_GetChallengeRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetChallengeResponse__Output>): grpc.ClientUnaryCall;
  GetChallenge(argument: _lastmile_v1_GetChallengeRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetChallengeResponse__Output>): grpc.ClientUnaryCall;
  GetChallenge(argument: _lastmile_v1_GetChallengeRequest, callback: grpc.requestCallback<_lastmile_v1_GetChallengeResponse__Output>): grpc.ClientUnaryCall;
  getChallenge(argument: _lastmile_v1_GetChallengeRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetChallengeResponse__Output>): grpc.ClientUnaryCall;
  getChallenge(argument: _lastmile_v1_GetChallengeRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetChallengeResponse__Output>): grpc.ClientUnaryCall;
  getChallenge(argument: _lastmile_v1_GetChallengeRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetChallengeResponse__Output>): grpc.ClientUnaryCall;
  getChallenge(argument: _lastmile_v1_GetChallengeRequest, callback: grpc.requestCallback<_lastmile_v1_GetChallengeResponse__Output>): grpc.ClientUnaryCall;
  
  GetIdentity(argument: _lastmile_v1_GetIdentityRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetIdentityResponse__Output>): grpc.ClientUnaryCall;
  GetIdentity(argument: _lastmile_v1_GetIdentityRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetIdentityResponse__Output>): grpc.ClientUnaryCall;
  GetIdentity(argument: _lastmile_v1_GetIdentityRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetIdentityResponse__Output>): grpc.ClientUnaryCall;
  GetIdentity(argument: _lastmile_v1_GetIdentityRequest, callback: grpc.requestCallback<_lastmile_v1_GetIdentityResponse__Output>): grpc.ClientUnaryCall;
  getIdentity(argument: _lastmile_v1_GetIdentityRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetIdentityResponse__Output>): grpc.ClientUnaryCall;
  getIdentity(argument: _lastmile_v1_GetIdentityRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_GetIdentityResponse__Output>): grpc.ClientUnaryCall;
  getIdentity(argument: _lastmile_v1_GetIdentityRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_GetIdentityResponse__Output>): grpc.ClientUnaryCall;
  getIdentity(argument: _lastmile_v1_GetIdentityRequest, callback: grpc.requestCallback<_lastmile_v1_GetIdentityResponse__Output>): grpc.ClientUnaryCall;
  
  RenewCertificate(argument: _lastmile_v1_RenewCertificateRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RenewCertificateResponse__Output>): grpc.ClientUnaryCall;
  RenewCertificate(argument: _lastmile_v1_RenewCertificateRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RenewCertificateResponse__Output>): grpc.ClientUnaryCall;
  RenewCertificate(argument: _lastmile_v1_RenewCertificateRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RenewCertificateResponse__Output>): grpc.ClientUnaryCall;
  RenewCertificate(argument: _lastmile_v1_RenewCertificateRequest, callback: grpc.requestCallback<_lastmile_v1_RenewCertificateResponse__Output>): grpc.ClientUnaryCall;
  renewCertificate(argument: _lastmile_v1_RenewCertificateRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RenewCertificateResponse__Output>): grpc.ClientUnaryCall;
  renewCertificate(argument: _lastmile_v1_RenewCertificateRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_lastmile_v1_RenewCertificateResponse__Output>): grpc.ClientUnaryCall;
  renewCertificate(argument: _lastmile_v1_RenewCertificateRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_lastmile_v1_RenewCertificateResponse__Output>): grpc.ClientUnaryCall;
  renewCertificate(argument: _lastmile_v1_RenewCertificateRequest, callback: grpc.requestCallback<_lastmile_v1_RenewCertificateResponse__Output>): grpc.ClientUnaryCall;
  
}

export interface AttestationHandlers extends grpc.UntypedServiceImplementation {
  Attest: grpc.handleUnaryCall<_lastmile_v1_AttestRequest__Output, _lastmile_v1_AttestResponse>;
  
  GetChallenge: grpc.handleUnaryCall<_lastmile_v1_GetChallengeRequest__Output, _lastmile_v1_GetChallengeResponse>;
  
  GetIdentity: grpc.handleUnaryCall<_lastmile_v1_GetIdentityRequest__Output, _lastmile_v1_GetIdentityResponse>;
  
  RenewCertificate: grpc.handleUnaryCall<_lastmile_v1_RenewCertificateRequest__Output, _lastmile_v1_RenewCertificateResponse>;
  
}

export interface AttestationDefinition extends grpc.ServiceDefinition {
  Attest: MethodDefinition<_lastmile_v1_AttestRequest, _lastmile_v1_AttestResponse, _lastmile_v1_AttestRequest__Output, _lastmile_v1_AttestResponse__Output>
  GetChallenge: MethodDefinition<_lastmile_v1_GetChallengeRequest, _lastmile_v1_GetChallengeResponse, _lastmile_v1_GetChallengeRequest__Output, _lastmile_v1_GetChallengeResponse__Output>
  GetIdentity: MethodDefinition<_lastmile_v1_GetIdentityRequest, _lastmile_v1_GetIdentityResponse, _lastmile_v1_GetIdentityRequest__Output, _lastmile_v1_GetIdentityResponse__Output>
  RenewCertificate: MethodDefinition<_lastmile_v1_RenewCertificateRequest, _lastmile_v1_RenewCertificateResponse, _lastmile_v1_RenewCertificateRequest__Output, _lastmile_v1_RenewCertificateResponse__Output>
}
