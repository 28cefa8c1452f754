/**
 * The reasons why building, signing or verifying a release can fail. Each error's message tells the user what to do.
 */

type ReleaseReason =
  | 'SOURCE_UNUSABLE'
  | 'DIRECTORY_TAKEN'
  | 'TOOL_MISSING'
  | 'BUILD_FAILED'
  | 'KEY_UNUSABLE'
  | 'FILE_MISSING'
  | 'MALFORMED'
  | 'SIGNATURE_INVALID'
  | 'DIGEST_MISMATCH'
  | 'FILE_UNSIGNED'
  | 'COMMIT_MISMATCH';

export class ReleaseError extends Error {
  override readonly name = 'ReleaseError';
  readonly reason: ReleaseReason;

  constructor(reason: ReleaseReason, message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.reason = reason;
  }
}
