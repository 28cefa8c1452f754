// Original file: broker/proto/lastmile/v1/admin.proto

import type { MissingVersion as _lastmile_v1_MissingVersion, MissingVersion__Output as _lastmile_v1_MissingVersion__Output } from '../../lastmile/v1/MissingVersion.ts';
import type { PossibleCopy as _lastmile_v1_PossibleCopy, PossibleCopy__Output as _lastmile_v1_PossibleCopy__Output } from '../../lastmile/v1/PossibleCopy.ts';

export interface GetReadmissionResponse {
  'state'?: (string);
  'advice'?: (string);
  'known'?: (string);
  'found'?: (string);
  'needsAcceptance'?: (boolean);
  'proving'?: (boolean);
  'proven'?: (number);
  'missing'?: (_lastmile_v1_MissingVersion)[];
  'toReplace'?: (string)[];
  'formerSerials'?: (string)[];
  'marks'?: (string)[];
  'copies'?: (_lastmile_v1_PossibleCopy)[];
  'cursor'?: (number);
}

export interface GetReadmissionResponse__Output {
  'state': (string);
  'advice': (string);
  'known': (string);
  'found': (string);
  'needsAcceptance': (boolean);
  'proving': (boolean);
  'proven': (number);
  'missing': (_lastmile_v1_MissingVersion__Output)[];
  'toReplace': (string)[];
  'formerSerials': (string)[];
  'marks': (string)[];
  'copies': (_lastmile_v1_PossibleCopy__Output)[];
  'cursor': (number);
}
