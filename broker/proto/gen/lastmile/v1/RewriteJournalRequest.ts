// Original file: broker/proto/lastmile/v1/admin.proto


export interface RewriteJournalRequest {
  'reason'?: (string);
}

export interface RewriteJournalRequest__Output {
  'reason': (string);
}
