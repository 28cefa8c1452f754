/** Defines the part of a posture report that records the policy, the key names and each broker's security settings. */

import { hash } from 'node:crypto';
import { z } from 'zod';
import { type PolicyText, readPolicyText } from '../../../../policy/load/policy-text.ts';
import { canonical } from '../../../../policy/names/canonical.ts';
import { decodeText } from '../../../base/decode.ts';
import type { Access } from '../../query/active-policy.ts';

/** Null means that the value could not be read. */
export const SNAPSHOT = z.object({
  /** Covers the other fields, to detect a bad merge or edit. It is no signature. */
  checksum: z.string(),
  keys: z.array(z.string()).nullable(),
  brokers: z.array(
    z.object({
      origin: z.string(),
      /** An index into `policies`. */
      policy: z.int().min(0).nullable(),
      settings: z.array(z.object({ name: z.string(), value: z.string() })).nullable(),
    }),
  ),
  /** The distinct policies with their tenants' files, as lines, so that version control shows what changed. */
  policies: z.array(z.array(z.string())),
});
export type Snapshot = z.infer<typeof SNAPSHOT>;

interface BrokerAccess {
  readonly origin: string;
  readonly access: Pick<Access, 'policy' | 'settings'> | undefined;
}

export function takeSnapshot(
  read: readonly BrokerAccess[],
  versions: readonly { readonly key: string }[] | undefined,
): Snapshot {
  const texts: string[] = [];
  const brokers = read.map(({ origin, access }) => {
    if (access === undefined) return { origin, policy: null, settings: null };
    const text = decodeText(access.policy, 'the active policy');
    if (!texts.includes(text)) texts.push(text);
    const settings = Object.entries(access.settings)
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([name, value]) => ({ name, value }));
    return { origin, policy: texts.indexOf(text), settings: settings.length > 0 ? settings : null };
  });
  const keys = versions === undefined ? null : [...new Set(versions.map(({ key }) => key))].sort();
  const content = { keys, brokers, policies: texts.map((text) => text.split('\n')) };
  return { checksum: checksumOf(content), ...content };
}

export function checksumOf({ keys, brokers, policies }: Omit<Snapshot, 'checksum'>): string {
  return hash('sha256', canonical({ keys, brokers, policies }));
}

/** Errors are in `loaded.issues`. */
export function policyIn({ policies }: Snapshot, index: number): PolicyText {
  return readPolicyText(Buffer.from(policies[index]?.join('\n') ?? ''), { file: 'policy', isInForce: true });
}
