// Original file: broker/proto/lastmile/v1/admin.proto


export interface TokenChange {
  'token'?: (string);
  'serial'?: (string);
  'held'?: (boolean);
  'pinStep'?: (string);
  'pinRunning'?: (boolean);
  'pinProblem'?: (string);
  'pinAdvice'?: (string);
  'moduleSha256'?: (string);
  'swapPending'?: (boolean);
  'swapProblem'?: (string);
  'inCluster'?: (boolean);
  'othersBehind'?: (string)[];
  'othersRunning'?: (boolean);
  'pinInUse'?: (string);
}

export interface TokenChange__Output {
  'token': (string);
  'serial': (string);
  'held': (boolean);
  'pinStep': (string);
  'pinRunning': (boolean);
  'pinProblem': (string);
  'pinAdvice': (string);
  'moduleSha256': (string);
  'swapPending': (boolean);
  'swapProblem': (string);
  'inCluster': (boolean);
  'othersBehind': (string)[];
  'othersRunning': (boolean);
  'pinInUse': (string);
}
