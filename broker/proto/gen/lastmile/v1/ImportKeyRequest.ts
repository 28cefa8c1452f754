// Original file: broker/proto/lastmile/v1/admin.proto

import type { WrappedKey as _lastmile_v1_WrappedKey, WrappedKey__Output as _lastmile_v1_WrappedKey__Output } from '../../lastmile/v1/WrappedKey.ts';
import type { ExistingObject as _lastmile_v1_ExistingObject, ExistingObject__Output as _lastmile_v1_ExistingObject__Output } from '../../lastmile/v1/ExistingObject.ts';

export interface ImportKeyRequest {
  'key'?: (string);
  'purpose'?: (string);
  'algorithms'?: (string)[];
  'token'?: (string);
  'ckaId'?: (string);
  'label'?: (string);
  'wrapped'?: (_lastmile_v1_WrappedKey | null);
  'verify'?: (string);
  'rawSigning'?: (boolean);
  'narrow'?: (boolean);
  'publicKeyPem'?: (string);
  'next'?: (boolean);
  'asIs'?: (boolean);
  'narrowDryRun'?: (_lastmile_v1_ExistingObject | null);
  'source'?: "ckaId"|"label"|"wrapped"|"narrowDryRun";
}

export interface ImportKeyRequest__Output {
  'key': (string);
  'purpose': (string);
  'algorithms': (string)[];
  'token': (string);
  'ckaId'?: (string);
  'label'?: (string);
  'wrapped'?: (_lastmile_v1_WrappedKey__Output | null);
  'verify': (string);
  'rawSigning': (boolean);
  'narrow': (boolean);
  'publicKeyPem': (string);
  'next': (boolean);
  'asIs': (boolean);
  'narrowDryRun'?: (_lastmile_v1_ExistingObject__Output | null);
  'source'?: "ckaId"|"label"|"wrapped"|"narrowDryRun";
}
