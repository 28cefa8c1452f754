// Original file: broker/proto/lastmile/v1/admin.proto


export interface PolicyStagePlan {
  'steps'?: (number)[];
  'holdSeconds'?: (number);
  'minRequests'?: (number);
  'expectsDenials'?: (boolean);
}

export interface PolicyStagePlan__Output {
  'steps': (number)[];
  'holdSeconds': (number);
  'minRequests': (number);
  'expectsDenials': (boolean);
}
