/** Warns when the log key cannot sign checkpoints. Entries are still written, so nothing else reveals it. */

import { lastmile } from '../../common/command-hint.ts';
import type { KeyCatalog, KeyVersion } from '../../keys/key-catalog.ts';
import { OR_ES256 } from '../../keys/log-key-algorithm.ts';
import { isLost, replicasOf } from '../../keys/replicas.ts';
import { isLoggedIn, type TokenKeys } from '../../keys/token-keys.ts';

const RUNBOOK = 'docs/runbooks/log-key-lost.md';

export function logKeyWarnings(
  name: string,
  {
    catalog,
    keys,
  }: {
    readonly catalog: Pick<KeyCatalog, 'versions'>;
    readonly keys: Pick<
      TokenKeys,
      'tokenOf' | 'bindings' | 'report' | 'isRefuted' | 'isUntested' | 'possibleTokens' | 'tokens'
    >;
  },
  whyNotCreated?: string,
): readonly string[] {
  const create = `${lastmile`keys create ${name} --purpose sign --algorithm Ed25519`} ${OR_ES256}`;
  // During a rotation, two versions are active until the older one has signed the handover.
  const version = catalog.versions(name).find(({ state }) => state === 'active');
  const newest = catalog.versions(name).at(-1);
  if (version === undefined && newest !== undefined)
    return [
      `the log is not signed: all versions of its key are retired, which happens if the state predates the last rotation; ${lastmile`keys import ${name} --purpose sign --algorithm Ed25519 --token NAME --label LABEL`} (ES256 if it is an ECDSA key) binds the key that signed last, whose label is ${name}#VERSION; if that key is gone, ${create} creates a new one`,
    ];
  if (version === undefined && whyNotCreated !== undefined)
    return [`the log is not signed: audit.create_key has not created its key: ${whyNotCreated}`];
  if (version === undefined)
    return [
      `the log is not signed: it has no key; ${create} creates one, which then signs all entries from the first`,
    ];
  // A drained token still signs checkpoints.
  const signs = (one: KeyVersion): boolean => keys.possibleTokens(one).some(isLoggedIn);
  const next = newest?.state === 'pre-activation' ? newest : undefined;
  if (signs(version))
    return next === undefined || signs(next)
      ? []
      : [`${next.id}, the next key of the log, cannot sign now: only ${version.id} signs`];
  const first =
    next === undefined
      ? ''
      : `${lastmile`keys rotation roll-back ${name} --reason '…'`} ends its rotation, then `;
  const replicas = replicasOf(version, keys);
  const why = replicas.map(({ why: text }) => text).join('; ');
  return [
    isLost(version, keys)
      ? `the log is not signed any more, its key is lost: ${why}; ${first}${create} creates a new one, and you must notify all verifiers of the log (${RUNBOOK})`
      : `the log is not signed now: ${why}; entries are still written, and will be signed when the key is available again; if it is permanently lost, see ${RUNBOOK}`,
  ];
}
