/** Declares the envelope types that the SDK's declarations need, so that the package omits those of the format. */

/** These versions derive each envelope's frame key from a salt, so envelopes can share a data key. */
export type SaltedVersion = 3 | 4;

export interface ReaderSettings {
  readonly allowAesEnvelopeV3?: boolean | undefined;
}
