/** True if `keys import` took over the version: an object that was on the token (`bound`), or a wrapped key. */
export function isImported({ provenance }: { readonly provenance: string }): boolean {
  return provenance === 'bound' || provenance === 'imported';
}
