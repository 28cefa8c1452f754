// Original file: broker/proto/lastmile/v1/key_use.proto

import type { PublicKeyApplicant as _lastmile_v1_PublicKeyApplicant, PublicKeyApplicant__Output as _lastmile_v1_PublicKeyApplicant__Output } from '../../lastmile/v1/PublicKeyApplicant.ts';
import type { RequestContext as _lastmile_v1_RequestContext, RequestContext__Output as _lastmile_v1_RequestContext__Output } from '../../lastmile/v1/RequestContext.ts';

export interface SignCertificateRequest {
  'key'?: (string);
  'version'?: (number);
  'algorithm'?: (string);
  'profile'?: (string);
  'csr'?: (Buffer | Uint8Array | string);
  'publicKey'?: (_lastmile_v1_PublicKeyApplicant | null);
  'lifetimeSeconds'?: (number);
  'requestId'?: (Buffer | Uint8Array | string);
  'waitForApproval'?: (boolean);
  'emergency'?: (boolean);
  'context'?: (_lastmile_v1_RequestContext | null);
  'applicant'?: "csr"|"publicKey";
}

export interface SignCertificateRequest__Output {
  'key': (string);
  'version': (number);
  'algorithm': (string);
  'profile': (string);
  'csr'?: (Buffer);
  'publicKey'?: (_lastmile_v1_PublicKeyApplicant__Output | null);
  'lifetimeSeconds': (number);
  'requestId': (Buffer);
  'waitForApproval': (boolean);
  'emergency': (boolean);
  'context': (_lastmile_v1_RequestContext__Output | null);
  'applicant'?: "csr"|"publicKey";
}
