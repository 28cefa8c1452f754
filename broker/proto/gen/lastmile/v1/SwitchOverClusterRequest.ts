// Original file: broker/proto/lastmile/v1/admin.proto


export interface SwitchOverClusterRequest {
  'reason'?: (string);
}

export interface SwitchOverClusterRequest__Output {
  'reason': (string);
}
