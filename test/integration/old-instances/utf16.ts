/** The policies, tenant's file and sealed PIN that the fixtures hold in UTF-16. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { At } from '../../fakes/instance/instance-clients.ts';
import { LEDGER } from './retries.ts';

export const TENANT = 'shop';
export const TENANT_KEY = 'shop/receipts';
export const TENANT_RULE = 'shop.ledger-signs';
export const TENANT_OWNER = 'spiffe://example.org/human/tess';

export const TENANT_FILE = `# Чеки 🧾
version: 1
rules:
  - { id: ${TENANT_RULE}, workloads: ["${LEDGER}"], keys: [${TENANT_KEY}], operations: [sign] }
`;

/** The hashes of three consecutive policies. */
export interface Utf16Policies {
  /** Declares the tenant, whose file has no rules. */
  readonly bigEndian: string;
  /** `tenants apply` added `TENANT_FILE` in UTF-16, and stored the result in UTF-8. */
  readonly applied: string;
  /** The active policy. It has the text of `applied`. */
  readonly littleEndian: string;
}

/** Replaces the text of policy.yaml, which may be in UTF-8 or as `utf16` encodes it. */
export function editPolicyText({ directory }: At, edit: (text: string) => string): void {
  const file = join(directory, 'policy.yaml');
  const bytes = readFileSync(file);
  const isUtf16 = bytes[0] === 0xff;
  const text = edit(new TextDecoder(isUtf16 ? 'utf-16le' : 'utf-8').decode(bytes).replaceAll('\r\n', '\n'));
  writeFileSync(file, isUtf16 ? utf16(text) : text);
}

/** Encodes text as Windows saves it, with a byte-order mark and CRLF. */
export function utf16(text: string): Buffer {
  return Buffer.from(`\ufeff${text.replaceAll('\n', '\r\n')}`, 'utf16le');
}
