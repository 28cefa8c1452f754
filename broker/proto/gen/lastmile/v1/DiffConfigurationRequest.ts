// Original file: broker/proto/lastmile/v1/admin.proto


export interface DiffConfigurationRequest {
  'content'?: (Buffer | Uint8Array | string);
  'file'?: (string);
}

export interface DiffConfigurationRequest__Output {
  'content': (Buffer);
  'file': (string);
}
