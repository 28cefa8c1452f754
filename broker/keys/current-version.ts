/** Decides which version of a key is current, for requests and for every list or page that shows it. */

interface Version {
  readonly state: string;
  readonly algorithms: readonly string[];
}

/** The control API appends `, held` and `, frozen` to a state. Neither a hold nor a freeze changes the state itself. */
export function stateOf({ state }: Pick<Version, 'state'>): string {
  return state.replace(/,.*/, '');
}

/**
 * Returns the version for a request that pins none: the newest active one, preferring one that has `algorithm`.
 * @param versions of one key, oldest first
 */
export function currentVersion<V extends Version>(versions: readonly V[], algorithm = ''): V | undefined {
  const newest = versions.findLast(isActive);
  if (algorithm === '' || newest?.algorithms.includes(algorithm)) return newest;
  return versions.findLast((one) => isActive(one) && one.algorithms.includes(algorithm)) ?? newest;
}

/** Returns `yes`, `no`, or `only for ES256` if the version still gets the requests that name an earlier algorithm. */
export function currentText<V extends Version>(version: V, versions: readonly V[]): string {
  if (version === currentVersion(versions)) return 'yes';
  const served = version.algorithms.filter((algorithm) => currentVersion(versions, algorithm) === version);
  return served.length === 0 ? 'no' : `only for ${served.join(', ')}`;
}

function isActive(version: Version): boolean {
  return stateOf(version) === 'active';
}
