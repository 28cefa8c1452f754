// Original file: broker/proto/lastmile/v1/admin.proto


export interface LastRead {
  'at'?: (string);
  'workload'?: (string);
  'operation'?: (string);
  'origin'?: (string);
  'stopsDestruction'?: (boolean);
}

export interface LastRead__Output {
  'at': (string);
  'workload': (string);
  'operation': (string);
  'origin': (string);
  'stopsDestruction': (boolean);
}
