// Original file: broker/proto/lastmile/v1/admin.proto

import type { Long } from '@grpc/proto-loader';

export interface TokenStatus {
  'name'?: (string);
  'serial'?: (string);
  'label'?: (string);
  'model'?: (string);
  'firmware'?: (string);
  'state'?: (string);
  'advice'?: (string);
  'software'?: (boolean);
  'sessionsLimit'?: (number);
  'sessionsInUse'?: (number);
  'inFlight'?: (number);
  'keys'?: (string)[];
  'unusableKeys'?: (string)[];
  'restarts'?: (number);
  'workerPid'?: (number);
  'serviceMicros'?: (number | string | Long);
  'circuit'?: (string);
  'errors'?: ({[key: string]: number | string | Long});
  'pinCountLow'?: (boolean);
  'pinFinalTry'?: (boolean);
  'pinLocked'?: (boolean);
  'knownSerial'?: (string);
  'stranger'?: (boolean);
  'namesakes'?: (string)[];
  'custody'?: (string);
  'mode'?: (string);
  'soleKeys'?: (string)[];
  'capacityPercent'?: (number);
  'region'?: (string);
  'profile'?: (string);
  'overrides'?: (string)[];
  'pinInCustody'?: (boolean);
  'untestedKeys'?: (number);
  'passedSelfTests'?: (number | string | Long);
  'marks'?: (string)[];
  'keysLeftSlow'?: (string)[];
  'pinState'?: (string);
  'pinSince'?: (string);
  'pinBasis'?: (string);
}

export interface TokenStatus__Output {
  'name': (string);
  'serial': (string);
  'label': (string);
  'model': (string);
  'firmware': (string);
  'state': (string);
  'advice': (string);
  'software': (boolean);
  'sessionsLimit': (number);
  'sessionsInUse': (number);
  'inFlight': (number);
  'keys': (string)[];
  'unusableKeys': (string)[];
  'restarts': (number);
  'workerPid': (number);
  'serviceMicros': (number);
  'circuit': (string);
  'errors': ({[key: string]: number});
  'pinCountLow': (boolean);
  'pinFinalTry': (boolean);
  'pinLocked': (boolean);
  'knownSerial': (string);
  'stranger': (boolean);
  'namesakes': (string)[];
  'custody': (string);
  'mode': (string);
  'soleKeys': (string)[];
  'capacityPercent': (number);
  'region': (string);
  'profile': (string);
  'overrides': (string)[];
  'pinInCustody': (boolean);
  'untestedKeys': (number);
  'passedSelfTests': (number);
  'marks': (string)[];
  'keysLeftSlow': (string)[];
  'pinState': (string);
  'pinSince': (string);
  'pinBasis': (string);
}
