// Original file: broker/proto/lastmile/v1/admin.proto


export interface Rotation {
  'key'?: (string);
  'version'?: (number);
  'step'?: (string);
  'dueAt'?: (string);
  'paused'?: (boolean);
  'problem'?: (string);
  'by'?: (string);
  'reason'?: (string);
  'plan'?: (string);
  'awaited'?: (string);
  'problemId'?: (string);
  'activatesBy'?: (string);
}

export interface Rotation__Output {
  'key': (string);
  'version': (number);
  'step': (string);
  'dueAt': (string);
  'paused': (boolean);
  'problem': (string);
  'by': (string);
  'reason': (string);
  'plan': (string);
  'awaited': (string);
  'problemId': (string);
  'activatesBy': (string);
}
