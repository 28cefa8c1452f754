/** Keeps `client add` and `workload add` from certifying a key that a credential freeze covers. */

import { createPublicKey, type KeyObject } from 'node:crypto';
import { existsSync } from 'node:fs';
import { messageOf } from '../../../base/unknown.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { readPemFileSync } from '../../../common/text/read-file.ts';
import type { CliContext } from '../../shared/context.ts';
import { type Eligibility, isKeyFrozen } from '../ca/authority/eligibility.ts';
import { parsed, publicKeyOf } from '../ca/authority/own-ca.ts';

export interface SuppliedKey {
  readonly publicKey: KeyObject;
  readonly source: string;
}

/** Returns the key that a new certificate would have, or undefined if the command generates one. */
export async function suppliedKey(keyFile: string, csr?: Buffer): Promise<SuppliedKey | undefined> {
  if (csr) {
    const key = Buffer.from(await publicKeyOf(csr));
    return { publicKey: createPublicKey({ key, type: 'spki', format: 'der' }), source: 'the CSR' };
  }
  if (!existsSync(keyFile)) return undefined;
  const publicKey = parsed(`${keyFile} is not a private key`, () =>
    createPublicKey(readPemFileSync(keyFile)),
  );
  return { publicKey, source: keyFile };
}

type ListFreezes = () => Promise<Pick<Eligibility, 'freezes'>>;

/** Warns and returns none if the freezes cannot be read. The broker enforces them on every request anyway. */
export async function readableFreezes(
  context: CliContext,
  list: ListFreezes,
  subject: string,
): Promise<Eligibility['freezes']> {
  try {
    return (await list()).freezes;
  } catch (error) {
    context.warn?.(`cannot check whether a freeze blocks ${subject}: ${messageOf(error)}`);
    return [];
  }
}

export async function refuseFrozenKey(
  context: CliContext,
  list: ListFreezes,
  { publicKey, source }: SuppliedKey,
): Promise<void> {
  const freezes = await readableFreezes(context, list, `the key in ${source}`);
  if (isKeyFrozen(freezes, publicKey))
    throw new CliError(EXIT.failed, `the key in ${source} is frozen, so nothing was changed`, {
      advice: 'delete that key, and repeat the command with a new one',
    });
}
