/** Draws conclusions from how a key version entered the catalog. */

/** True if `keys import` took over the version: an object that was on the token (`bound`), or a wrapped key. */
export function isImported({ provenance }: { readonly provenance: string }): boolean {
  return provenance === 'bound' || provenance === 'imported';
}

/**
 * Returns the time before which no broker can have used the version, or an empty string if that is unknown.
 * `createdAt` of an adopted version is the time of its adoption, which follows the gap that hides its uses.
 */
export function earliestUse(version: { readonly provenance: string; readonly createdAt: string }): string {
  return version.provenance === 'adopted' ? '' : version.createdAt;
}
