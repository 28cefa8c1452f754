// Original file: broker/proto/lastmile/v1/key_use.proto


export interface CitedEntry {
  'receipt'?: (string);
  'entry'?: (Buffer | Uint8Array | string);
}

export interface CitedEntry__Output {
  'receipt': (string);
  'entry': (Buffer);
}
