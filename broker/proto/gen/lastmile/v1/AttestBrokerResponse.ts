// Original file: broker/proto/lastmile/v1/audit.proto

import type { LoggedEntry as _lastmile_v1_LoggedEntry, LoggedEntry__Output as _lastmile_v1_LoggedEntry__Output } from '../../lastmile/v1/LoggedEntry.ts';
import type { MemberAddress as _lastmile_v1_MemberAddress, MemberAddress__Output as _lastmile_v1_MemberAddress__Output } from '../../lastmile/v1/MemberAddress.ts';

export interface AttestBrokerResponse {
  'kind'?: (string);
  'tpmKeys'?: (Buffer | Uint8Array | string);
  'tpmEkCount'?: (number);
  'evidence'?: (Buffer | Uint8Array | string);
  'tlsKeySha256'?: (Buffer | Uint8Array | string);
  'verifierKey'?: (string);
  'manifest'?: (_lastmile_v1_LoggedEntry | null);
  'receipt'?: (string);
  'otherOrigins'?: (string)[];
  'otherAddresses'?: (_lastmile_v1_MemberAddress)[];
}

export interface AttestBrokerResponse__Output {
  'kind': (string);
  'tpmKeys': (Buffer);
  'tpmEkCount': (number);
  'evidence': (Buffer);
  'tlsKeySha256': (Buffer);
  'verifierKey': (string);
  'manifest': (_lastmile_v1_LoggedEntry__Output | null);
  'receipt': (string);
  'otherOrigins': (string)[];
  'otherAddresses': (_lastmile_v1_MemberAddress__Output)[];
}
