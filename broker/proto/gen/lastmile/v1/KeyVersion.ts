// Original file: broker/proto/lastmile/v1/admin.proto

import type { Replica as _lastmile_v1_Replica, Replica__Output as _lastmile_v1_Replica__Output } from '../../lastmile/v1/Replica.ts';
import type { Long } from '@grpc/proto-loader';

export interface KeyVersion {
  'key'?: (string);
  'version'?: (number);
  'purpose'?: (string);
  'algorithms'?: (string)[];
  'state'?: (string);
  'createdAt'?: (string);
  'provenance'?: (string);
  'tokens'?: (string)[];
  'provenOn'?: (string)[];
  'verify'?: (string);
  'publicKeyPem'?: (string);
  'kid'?: (string);
  'encryptionsReserved'?: (number | string | Long);
  'decryptOnly'?: (boolean);
  'rawSigning'?: (boolean);
  'madeWith'?: (number);
  'replicas'?: (_lastmile_v1_Replica)[];
  'publicKeys'?: (number);
  'publishedAt'?: (string);
  'destroyAt'?: (string);
  'madeOnFirmware'?: (string)[];
  'minDecryptVersion'?: (number);
  'extraUsages'?: (string)[];
  'onceExtractable'?: (boolean);
  'rolledBack'?: (boolean);
  'retired'?: (boolean);
  'destroyPostponed'?: (string);
  'destroyHeld'?: (string);
  'typedOnly'?: (boolean);
}

export interface KeyVersion__Output {
  'key': (string);
  'version': (number);
  'purpose': (string);
  'algorithms': (string)[];
  'state': (string);
  'createdAt': (string);
  'provenance': (string);
  'tokens': (string)[];
  'provenOn': (string)[];
  'verify': (string);
  'publicKeyPem': (string);
  'kid': (string);
  'encryptionsReserved': (number);
  'decryptOnly': (boolean);
  'rawSigning': (boolean);
  'madeWith': (number);
  'replicas': (_lastmile_v1_Replica__Output)[];
  'publicKeys': (number);
  'publishedAt': (string);
  'destroyAt': (string);
  'madeOnFirmware': (string)[];
  'minDecryptVersion': (number);
  'extraUsages': (string)[];
  'onceExtractable': (boolean);
  'rolledBack': (boolean);
  'retired': (boolean);
  'destroyPostponed': (string);
  'destroyHeld': (string);
  'typedOnly': (boolean);
}
