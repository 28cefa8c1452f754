/** Under `governance`, neither a reload nor an upgrade may widen who can authenticate. */

import { canonicalize } from '../../audit/entry/canonical.ts';
import type { LastmileConfig } from './config.ts';
import type { ReloadableComponent } from './reloadable.ts';

/** Canonical JSON by configuration key. An upgrade passes it between versions, so it must not depend on defaults. */
export type AuthenticationSettings = Readonly<Record<string, string>>;

/** Returns the settings that determine who can authenticate, without the content of the files that they name. */
export function authenticationSettings(config: LastmileConfig): AuthenticationSettings {
  const { attestation, trustDomains, workloadApi, settings } = config;
  const written = settings.written as {
    attestation?: Partial<Record<'issuers' | 'hardware' | 'statements', readonly { name: string }[]>>;
  };
  const entries: (readonly [string, unknown])[] = [
    ...trustDomains.map(({ name, file, endpoint }) => {
      const sources = [file?.path, endpoint?.url, endpoint?.ca?.path, endpoint?.spiffeId];
      const socket = (file ?? endpoint) === undefined ? workloadApi?.socket : undefined;
      return [
        `the source of the trust bundle of ${name}`,
        [...sources, socket].map((one) => one ?? ''),
      ] as const;
    }),
    // Compare the entire issuer, so that keys added to the schema later are covered too.
    ...(['issuers', 'hardware', 'statements'] as const).flatMap((list) =>
      (written.attestation?.[list] ?? []).map(
        (one) => [`attestation.${list}[${one.name}]`, { ...one }] as const,
      ),
    ),
    ['people_ca', config.peopleCa],
    ['attestation.audience', attestation.audience],
    ['attestation.self_signed', attestation.selfSigned],
    ['attestation.jwt_svid', attestation.jwtSvid],
  ];
  return Object.fromEntries(entries.flatMap(([key, value]) => (value ? [[key, canonicalize(value)]] : [])));
}

/** One rejection reason for each setting that `next` adds or changes. Any setting but `people_ca` may be removed. */
export function checkGovernedSettings(active: AuthenticationSettings, next: LastmileConfig): string[] {
  const reasons = Object.entries(authenticationSettings(next))
    .filter(([key, value]) => active[key] !== value)
    .map(
      ([key]) =>
        `${key} decides who can authenticate, and the policy has \`governance\`, so a reload or an upgrade cannot add or change it: undo the change, or restart the broker`,
    );
  // A trusted CA may have certified the people CA's key in a certificate that the broker has not seen.
  if (active['people_ca'] !== undefined && next.peopleCa === undefined)
    reasons.push(
      'people_ca limits the IDs that its CA can name, and the policy has `governance`, so a reload or an upgrade cannot remove it: undo the change, or restart the broker',
    );
  return reasons;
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
