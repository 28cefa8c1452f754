import type * as grpc from '@grpc/grpc-js';
import type { MessageTypeDefinition } from '@grpc/proto-loader';

import type { AppraisedEvidence as _lastmile_v1_AppraisedEvidence, AppraisedEvidence__Output as _lastmile_v1_AppraisedEvidence__Output } from './lastmile/v1/AppraisedEvidence.ts';
import type { AttestRequest as _lastmile_v1_AttestRequest, AttestRequest__Output as _lastmile_v1_AttestRequest__Output } from './lastmile/v1/AttestRequest.ts';
import type { AttestResponse as _lastmile_v1_AttestResponse, AttestResponse__Output as _lastmile_v1_AttestResponse__Output } from './lastmile/v1/AttestResponse.ts';
import type { AttestationClient as _lastmile_v1_AttestationClient, AttestationDefinition as _lastmile_v1_AttestationDefinition } from './lastmile/v1/Attestation.ts';
import type { Evidence as _lastmile_v1_Evidence, Evidence__Output as _lastmile_v1_Evidence__Output } from './lastmile/v1/Evidence.ts';
import type { GetChallengeRequest as _lastmile_v1_GetChallengeRequest, GetChallengeRequest__Output as _lastmile_v1_GetChallengeRequest__Output } from './lastmile/v1/GetChallengeRequest.ts';
import type { GetChallengeResponse as _lastmile_v1_GetChallengeResponse, GetChallengeResponse__Output as _lastmile_v1_GetChallengeResponse__Output } from './lastmile/v1/GetChallengeResponse.ts';
import type { GetIdentityRequest as _lastmile_v1_GetIdentityRequest, GetIdentityRequest__Output as _lastmile_v1_GetIdentityRequest__Output } from './lastmile/v1/GetIdentityRequest.ts';
import type { GetIdentityResponse as _lastmile_v1_GetIdentityResponse, GetIdentityResponse__Output as _lastmile_v1_GetIdentityResponse__Output } from './lastmile/v1/GetIdentityResponse.ts';
import type { Identity as _lastmile_v1_Identity, Identity__Output as _lastmile_v1_Identity__Output } from './lastmile/v1/Identity.ts';
import type { OwnRule as _lastmile_v1_OwnRule, OwnRule__Output as _lastmile_v1_OwnRule__Output } from './lastmile/v1/OwnRule.ts';
import type { RenewCertificateRequest as _lastmile_v1_RenewCertificateRequest, RenewCertificateRequest__Output as _lastmile_v1_RenewCertificateRequest__Output } from './lastmile/v1/RenewCertificateRequest.ts';
import type { RenewCertificateResponse as _lastmile_v1_RenewCertificateResponse, RenewCertificateResponse__Output as _lastmile_v1_RenewCertificateResponse__Output } from './lastmile/v1/RenewCertificateResponse.ts';

type SubtypeConstructor<Constructor extends new (...args: any) => any, Subtype> = {
  new(...args: ConstructorParameters<Constructor>): Subtype;
};

export interface ProtoGrpcType {
  lastmile: {
    v1: {
      AppraisedEvidence: MessageTypeDefinition<_lastmile_v1_AppraisedEvidence, _lastmile_v1_AppraisedEvidence__Output>
      AttestRequest: MessageTypeDefinition<_lastmile_v1_AttestRequest, _lastmile_v1_AttestRequest__Output>
      AttestResponse: MessageTypeDefinition<_lastmile_v1_AttestResponse, _lastmile_v1_AttestResponse__Output>
      Attestation: SubtypeConstructor<typeof grpc.Client, _lastmile_v1_AttestationClient> & { service: _lastmile_v1_AttestationDefinition }
      Evidence: MessageTypeDefinition<_lastmile_v1_Evidence, _lastmile_v1_Evidence__Output>
      GetChallengeRequest: MessageTypeDefinition<_lastmile_v1_GetChallengeRequest, _lastmile_v1_GetChallengeRequest__Output>
      GetChallengeResponse: MessageTypeDefinition<_lastmile_v1_GetChallengeResponse, _lastmile_v1_GetChallengeResponse__Output>
      GetIdentityRequest: MessageTypeDefinition<_lastmile_v1_GetIdentityRequest, _lastmile_v1_GetIdentityRequest__Output>
      GetIdentityResponse: MessageTypeDefinition<_lastmile_v1_GetIdentityResponse, _lastmile_v1_GetIdentityResponse__Output>
      Identity: MessageTypeDefinition<_lastmile_v1_Identity, _lastmile_v1_Identity__Output>
      OwnRule: MessageTypeDefinition<_lastmile_v1_OwnRule, _lastmile_v1_OwnRule__Output>
      RenewCertificateRequest: MessageTypeDefinition<_lastmile_v1_RenewCertificateRequest, _lastmile_v1_RenewCertificateRequest__Output>
      RenewCertificateResponse: MessageTypeDefinition<_lastmile_v1_RenewCertificateResponse, _lastmile_v1_RenewCertificateResponse__Output>
    }
  }
}

