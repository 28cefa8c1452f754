// Original file: broker/proto/lastmile/v1/admin.proto


export interface GetUpgradeResponse {
  'version'?: (string);
  'program'?: (string);
  'pid'?: (number);
  'installed'?: (string);
  'previous'?: (string);
  'id'?: (string);
  'state'?: (string);
  'problem'?: (string);
  'noWayBack'?: (string);
  'rollbackWarnings'?: (string)[];
  'restartReason'?: (string);
  'rollbackNeedsHost'?: (string);
  'stateDirectory'?: (string);
}

export interface GetUpgradeResponse__Output {
  'version': (string);
  'program': (string);
  'pid': (number);
  'installed': (string);
  'previous': (string);
  'id': (string);
  'state': (string);
  'problem': (string);
  'noWayBack': (string);
  'rollbackWarnings': (string)[];
  'restartReason': (string);
  'rollbackNeedsHost': (string);
  'stateDirectory': (string);
}
