// Original file: broker/proto/lastmile/v1/admin.proto


export interface PlannedKeys {
  'state'?: (string);
  'why'?: (string);
  'versions'?: (string)[];
}

export interface PlannedKeys__Output {
  'state': (string);
  'why': (string);
  'versions': (string)[];
}
