// Original file: broker/proto/lastmile/v1/admin.proto


export interface KeyConsumer {
  'workload'?: (string);
  'lastUsedAt'?: (string);
  'versions'?: (number)[];
  'lastLookedAt'?: (string);
  'knownVersion'?: (number);
  'clients'?: (string)[];
  'hasStated'?: (boolean);
  'accepts'?: (string)[];
}

export interface KeyConsumer__Output {
  'workload': (string);
  'lastUsedAt': (string);
  'versions': (number)[];
  'lastLookedAt': (string);
  'knownVersion': (number);
  'clients': (string)[];
  'hasStated': (boolean);
  'accepts': (string)[];
}
