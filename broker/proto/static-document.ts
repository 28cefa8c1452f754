/** Defines a document that the broker builds and the publication gateway serves unchanged for every request. */

export interface StaticDocument {
  /** An absolute path, such as `/payments/jwks.json`. */
  readonly path: string;
  /** Media type. */
  readonly type: string;
  /** How long caches may keep it without revalidating. */
  readonly maxAgeSeconds: number;
  readonly body: string;
}
