// Original file: broker/proto/lastmile/v1/audit.proto


export interface _lastmile_v1_GetAccessResponse_Ability {
  'key'?: (string);
  'operation'?: (string);
  'algorithms'?: (string)[];
  'rawSigning'?: (boolean);
  'typedOnly'?: (boolean);
  'held'?: (boolean);
}

export interface _lastmile_v1_GetAccessResponse_Ability__Output {
  'key': (string);
  'operation': (string);
  'algorithms': (string)[];
  'rawSigning': (boolean);
  'typedOnly': (boolean);
  'held': (boolean);
}

export interface _lastmile_v1_GetAccessResponse_Frozen {
  'kind'?: (string);
  'subject'?: (string);
}

export interface _lastmile_v1_GetAccessResponse_Frozen__Output {
  'kind': (string);
  'subject': (string);
}

export interface _lastmile_v1_GetAccessResponse_Granted {
  'id'?: (string);
  'requester'?: (string);
  'operation'?: (string);
  'key'?: (string);
  'rule'?: (string);
  'anyContent'?: (boolean);
  'uses'?: (number);
  'notAfter'?: (string);
}

export interface _lastmile_v1_GetAccessResponse_Granted__Output {
  'id': (string);
  'requester': (string);
  'operation': (string);
  'key': (string);
  'rule': (string);
  'anyContent': (boolean);
  'uses': (number);
  'notAfter': (string);
}

export interface _lastmile_v1_GetAccessResponse_Risk {
  'id'?: (string);
  'about'?: (string)[];
  'summary'?: (string);
  'accepted'?: (string);
}

export interface _lastmile_v1_GetAccessResponse_Risk__Output {
  'id': (string);
  'about': (string)[];
  'summary': (string);
  'accepted': (string);
}

export interface GetAccessResponse {
  'policy'?: (Buffer | Uint8Array | string);
  'administrators'?: (string)[];
  'abilities'?: (_lastmile_v1_GetAccessResponse_Ability)[];
  'frozen'?: (_lastmile_v1_GetAccessResponse_Frozen)[];
  'granted'?: (_lastmile_v1_GetAccessResponse_Granted)[];
  'now'?: (string);
  'settings'?: ({[key: string]: string});
  'risks'?: (_lastmile_v1_GetAccessResponse_Risk)[];
  'lastingOverlaps'?: (string)[];
}

export interface GetAccessResponse__Output {
  'policy': (Buffer);
  'administrators': (string)[];
  'abilities': (_lastmile_v1_GetAccessResponse_Ability__Output)[];
  'frozen': (_lastmile_v1_GetAccessResponse_Frozen__Output)[];
  'granted': (_lastmile_v1_GetAccessResponse_Granted__Output)[];
  'now': (string);
  'settings': ({[key: string]: string});
  'risks': (_lastmile_v1_GetAccessResponse_Risk__Output)[];
  'lastingOverlaps': (string)[];
}
