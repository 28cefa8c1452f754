// Original file: broker/proto/lastmile/v1/admin.proto


export interface PolicyEdit {
  'before'?: (string);
  'after'?: (string);
  'withdrawn'?: (boolean);
}

export interface PolicyEdit__Output {
  'before': (string);
  'after': (string);
  'withdrawn': (boolean);
}
