// Original file: broker/proto/lastmile/v1/audit.proto


export interface GetEvidenceRequest {
  'digest'?: (string);
}

export interface GetEvidenceRequest__Output {
  'digest': (string);
}
