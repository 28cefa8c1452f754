/** Defines the error for a failure to create or change an instance. Its message tells the user how to proceed. */
type InitReason =
  | 'INSTANCE_EXISTS'
  | 'DIRECTORY_NOT_EMPTY'
  | 'ANOTHER_INIT'
  | 'MODULE_NOT_FOUND'
  | 'NOT_A_DEVELOPMENT_INSTANCE'
  | 'CERTIFICATE_AUTHORITY_UNUSABLE'
  | 'NAME_INVALID'
  | 'NAME_TAKEN'
  | 'PLACE_UNUSABLE'
  | 'ADDRESS_INVALID'
  | 'SPIFFE_ID_INVALID';

export class InitError extends Error {
  override readonly name = 'InitError';
  readonly reason: InitReason;

  constructor(reason: InitReason, message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.reason = reason;
  }
}
