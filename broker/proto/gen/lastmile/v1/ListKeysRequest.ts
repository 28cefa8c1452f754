// Original file: broker/proto/lastmile/v1/key_use.proto


export interface ListKeysRequest {
  'keys'?: (string)[];
}

export interface ListKeysRequest__Output {
  'keys': (string)[];
}
