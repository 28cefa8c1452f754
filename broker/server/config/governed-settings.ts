/** Under `governance`, neither a reload nor an upgrade may widen who can authenticate, or accept a risk. */

import { canonicalize } from '../../audit/entry/canonical.ts';
import { ACCEPTED_RISKS } from './accepted-risks.ts';
import type { LastmileConfig } from './config.ts';
import type { ReloadableComponent } from './reloadable.ts';
import { childKey, childNode, childValues, SETTINGS, type SettingNode } from './setting-tree.ts';

/** Canonical JSON by configuration key. An upgrade passes it between versions, so it must not depend on defaults. */
export type AuthenticationSettings = Readonly<Record<string, string>>;

type Entry = readonly [key: string, value: unknown];
type Config = Pick<LastmileConfig, 'settings' | 'trustDomains' | 'workloadApi' | 'peopleCa' | 'renewal'>;

/**
 * Returns the governed settings, without the content of the files that they name. `administrators` is not among them:
 * `PolicyHolder` and the standby broker check it, because they compile the policy with it.
 */
export function authenticationSettings(config: Config): AuthenticationSettings {
  const entries: Entry[] = [
    ...bundleSources(config),
    ['people_ca', config.peopleCa],
    ...config.renewal.workloads.map((id): Entry => [`renewal.workloads[${id}]`, true]),
    ...governedAsWritten(SETTINGS, '', config.settings.written),
  ];
  const enabled = entries.filter(([, value]) => value !== undefined && value !== false);
  return Object.fromEntries(enabled.map(([key, value]) => [key, canonicalize(value)]));
}

function bundleSources({ trustDomains, workloadApi }: Config): Entry[] {
  return trustDomains.map(({ name, file, endpoint }) => {
    const socket = (file ?? endpoint) === undefined ? workloadApi?.socket : undefined;
    const sources = [file?.path, endpoint?.url, endpoint?.ca?.path, endpoint?.spiffeId, socket];
    return [`the source of the trust bundle of ${name}`, sources.map((one) => one ?? '')];
  });
}

/** Each item of a list is an entry of its own, so that it can be removed. */
function governedAsWritten(node: SettingNode, key: string, written: unknown): Entry[] {
  const governedAs = node.reload.kind === 'governed' ? node.reload.as : undefined;
  if (governedAs === 'entries') {
    return [...childValues(written)].map(([name, value]) => [`${key}.${name}`, value]);
  }
  if (governedAs === 'written' && node.kind !== 'list') return [[key, written]];
  if (node.kind === 'value') return [];
  return [...childValues(written)].flatMap(([name, value]) =>
    governedAsWritten(childNode(node, name), childKey(node, key, name), value),
  );
}

/** One rejection reason for each setting that `next` adds or changes. Any setting but `people_ca` may be removed. */
export function checkGovernedSettings(active: AuthenticationSettings, next: Config): string[] {
  const reasons = Object.entries(authenticationSettings(next))
    .filter(([key, value]) => active[key] !== value)
    .map(
      ([key]) =>
        `${key} ${effectOf(key)}, and the policy has \`governance\`, so a reload or an upgrade cannot add or change it: undo the change, or restart the broker`,
    );
  // A trusted CA may have certified the people CA's key in a certificate that the broker has not seen.
  if (active['people_ca'] !== undefined && next.peopleCa === undefined)
    reasons.push(
      'people_ca limits the IDs that its CA can name, and the policy has `governance`, so a reload or an upgrade cannot remove it: undo the change, or restart the broker',
    );
  return reasons;
}

function effectOf(key: string): string {
  return key.startsWith(`${ACCEPTED_RISKS}.`) ? 'silences an alarm' : 'decides who can authenticate';
}

export function governedSettings(
  active: () => LastmileConfig,
  isGoverned: () => boolean,
): ReloadableComponent {
  const reasons = (next: LastmileConfig) =>
    isGoverned() ? checkGovernedSettings(authenticationSettings(active()), next) : [];
  return {
    objections: async (next) => reasons(next),
    prepare: async (next) => ({
      // A governed policy may have been activated while the other parts prepared.
      check: () => {
        const found = reasons(next);
        if (found.length > 0) throw new Error(found.join('; '));
      },
      commit: () => undefined,
    }),
  };
}
