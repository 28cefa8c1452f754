/**
 * Derives KMS v2's `key_id`, which must never return to an earlier value, from the broker's state, so that replicas
 * and restarted agents agree. It is KEY@VERSION, followed by a time if the version has become the default again.
 */

import type { WatchedKey } from '../../client.ts';

export class KeyIds {
  /** The latest time seen for each version. A lagging broker reports an earlier one. */
  readonly #times = new Map<number, number>();

  of({ key, versions }: WatchedKey, version: number): string {
    const times = versions
      .filter((each) =>
        each.version === version
          ? each.resumed
          : each.version > version && !['pre-activation', 'active'].includes(each.state),
      )
      .map(({ stateSince }) => stateSince?.getTime() ?? 0);
    const time = Math.max(this.#times.get(version) ?? 0, ...times);
    this.#times.set(version, time);
    // Kubernetes stores this ID with its data, so the format is fixed: only digits follow the @.
    return `${key}@${version}${time || ''}`;
  }
}
