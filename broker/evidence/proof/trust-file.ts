/** Parses a gate's trust file. Its approvers, groups and quorums have the policy's syntax, and go through its loader. */

import { createPublicKey, hash, type KeyObject } from 'node:crypto';
import { z } from 'zod';
import { type LoadedPolicy, loadComposed } from '../../../policy/load/load.ts';
import { isKeyName } from '../../../policy/names/key-name.ts';
import { approver, groups, MAX_APPROVERS, quorum } from '../../../policy/schema/quorum-schema.ts';
import { policySchema } from '../../../policy/schema/schema.ts';
import { id, workloadPatterns } from '../../../policy/schema/schema-parts.ts';
import { parseYamlSource, type YamlSource } from '../../../policy/source/source.ts';
import { formatSourceIssue, type SourceIssue } from '../../../policy/source/source-issue.ts';
import { readSource } from '../../../policy/source/source-schema.ts';
import { parseVerifierKey, type VerifierKey } from '../../audit/tlog/note.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';

export const MAX_TRUST_BYTES = 1024 * 1024;
/**
 * In a file that `policy trust` writes, the shortest line is a group's member, with 8 bytes. The longest list is
 * `logKeys`, whose items have more than 50 bytes.
 */
const MAX_TRUST_ITEMS = { inFile: MAX_TRUST_BYTES / 8, inCollection: 20_000 };

const trustSchema = z.strictObject({
  version: z.literal(1),
  key: z.string().refine(isKeyName, 'must be the name of one key'),
  operation: z.literal('sign'),
  publicKeys: z.array(z.string()).min(1),
  logKeys: z.array(z.string()).min(1),
  passkeyOrigins: z.array(z.string()).default([]),
  rules: z
    .array(z.strictObject({ id, workloads: workloadPatterns, quorum }))
    .min(1)
    .max(256),
  groups,
  approvers: z.array(approver).min(1).max(MAX_APPROVERS),
});

export type TrustDocument = z.input<typeof trustSchema>;

export interface Trust {
  readonly key: string;
  readonly operation: string;
  readonly publicKeys: readonly KeyObject[];
  readonly logKeys: readonly VerifierKey[];
  /** The approvers' pages whose passkey votes count. */
  readonly passkeyOrigins: readonly string[];
  readonly policy: LoadedPolicy;
}

/** @throws CliError with the position of each error */
export function parseTrust(bytes: Uint8Array, file: string): Trust {
  const parsed = parseYamlSource(bytes, { file, maxBytes: MAX_TRUST_BYTES, maxItems: MAX_TRUST_ITEMS });
  if (!parsed.ok) throw invalid(parsed.issues);
  const { source } = parsed;
  const read = readSource(source, trustSchema);
  if (!read.ok) throw invalid(read.issues);
  const document = read.value;
  const each = <T>(list: 'publicKeys' | 'logKeys' | 'passkeyOrigins', parse: (text: string) => T): T[] =>
    document[list].map((text, i) => {
      try {
        return parse(text);
      } catch (error) {
        throw invalid([source.issue([list, i], (error as Error).message)]);
      }
    });
  return {
    key: document.key,
    operation: document.operation,
    publicKeys: each('publicKeys', parsePublicKey),
    logKeys: each('logKeys', parseVerifierKey),
    passkeyOrigins: each('passkeyOrigins', parsePageOrigin),
    policy: loadRules(document, source),
  };
}

function loadRules(trust: z.output<typeof trustSchema>, places: YamlSource): LoadedPolicy {
  const rules = trust.rules.map((rule) => ({ ...rule, keys: [trust.key], operations: [trust.operation] }));
  const written = { version: 1, rules, groups: trust.groups, approvers: trust.approvers };
  const document = policySchema.parse(written);
  // The rules are an excerpt, widened to this key, of a policy that may have findings.
  const policy = loadComposed(
    { ok: true, document, written, places, tenants: [], nearMisses: [] },
    { isInForce: true },
  );
  if (policy.issues.length > 0) throw invalid(policy.issues);
  return policy;
}

/** Accepts exactly one `PUBLIC KEY` block. Node would also take a private key, and ignore further blocks. @throws Error */
export function parsePublicKey(pem: string): KeyObject {
  const [, base64 = ''] =
    /^-----BEGIN PUBLIC KEY-----([^-]+)-----END PUBLIC KEY-----$/.exec(pem.trim()) ?? [];
  try {
    return createPublicKey({ key: Buffer.from(base64, 'base64'), format: 'der', type: 'spki' });
  } catch (cause) {
    throw new Error('a public key must be one valid PEM block of the type PUBLIC KEY', { cause });
  }
}

export function publicKeySha256(key: KeyObject): string {
  return keyDigests.getOrInsertComputed(key, () =>
    hash('sha256', key.export({ format: 'der', type: 'spki' })),
  );
}

/** Exporting a key costs more than verifying a signature with it. */
const keyDigests = new WeakMap<KeyObject, string>();

function parsePageOrigin(text: string): string {
  const url = URL.parse(text);
  if (url?.protocol === 'https:') return url.origin;
  throw new Error("a passkey origin must be the https:// address of the approvers' page");
}

function invalid(issues: readonly SourceIssue[]): CliError {
  return new CliError(EXIT.usage, `the trust file is invalid:\n${issues.map(formatSourceIssue).join('\n')}`);
}
