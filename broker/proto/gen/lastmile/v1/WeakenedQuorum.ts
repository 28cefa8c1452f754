// Original file: broker/proto/lastmile/v1/admin.proto


export interface WeakenedQuorum {
  'rule'?: (string);
  'reasons'?: (string)[];
  'needs'?: (string);
}

export interface WeakenedQuorum__Output {
  'rule': (string);
  'reasons': (string)[];
  'needs': (string);
}
