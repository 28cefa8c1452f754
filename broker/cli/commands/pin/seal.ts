/** Implements `lastmile pin seal`, which writes a sealed PIN and an age-encrypted share for each custodian. */

import { existsSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { armor, Encrypter } from 'age-encryption';
import { decodeText } from '../../../base/decode.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { shareWithBroker } from '../../../common/fs/broker-files.ts';
import { createFile, createPrivateDirectory } from '../../../common/fs/replace-file.ts';
import { UnfinishedFiles } from '../../../common/fs/unfinished-files.ts';
import { CUSTODIAN_ID, MAX_CUSTODIANS, readSealedFile } from '../../../keys/tokens/sealed-file.ts';
import { readInput } from '../../input/files.ts';
import type { CliContext } from '../../shared/context.ts';
import { generatePin, requirePinFormat } from './pin-format.ts';
import { splitPin } from './shares.ts';

export interface SealFlags {
  readonly threshold: string;
  readonly custodian: readonly string[];
  readonly out: string;
  readonly generate?: boolean;
  readonly profile: string;
  readonly user?: string;
  readonly ifAbsent?: boolean;
}

/** The most that a token worker reads. */
const MAX_PIN_BYTES = 1024;
const SEALED = 'pin.sealed';
const usage = (message: string): CliError => new CliError(EXIT.usage, message);

export async function seal(context: CliContext, flags: SealFlags) {
  const custodians = flags.custodian.map(parseCustodian);
  const ids = custodians.map(({ id }) => id);
  if (new Set(ids).size < ids.length || new Set(custodians.map(({ key }) => key)).size < ids.length)
    throw usage('each --custodian needs its own ID and its own key');
  if (ids.length < 2 || ids.length > MAX_CUSTODIANS)
    throw usage(`give --custodian 2 to ${MAX_CUSTODIANS} times`);
  const threshold = Number(flags.threshold);
  if (!Number.isInteger(threshold) || threshold < 2 || threshold > ids.length)
    throw usage(`--threshold must be from 2 to the number of custodians, ${ids.length}`);
  if (!flags.generate && flags.user !== undefined) throw usage('--user needs --generate');
  const pin = await pinToSeal(context, flags);
  const directory = resolve(context.cwd, flags.out);
  if (flags.ifAbsent && existsSync(join(directory, SEALED))) {
    return await existingSeal(directory, flags.out, threshold, ids);
  }

  const { sealed, shares } = await splitPin(pin, threshold, ids);
  const occupied = usage(`${flags.out} is not empty: name a new directory, so that no share is overwritten`);
  shareWithBroker(join(directory, SEALED));
  await createPrivateDirectory(directory);
  if ((await readdir(directory)).length > 0) throw occupied;
  // An incomplete set of shares is useless, and would block the next run.
  using unfinished = new UnfinishedFiles();
  const create = async (name: string, text: string): Promise<string> => {
    if (!(await createFile(join(directory, name), text))) throw occupied;
    unfinished.add(join(directory, name));
    return join(flags.out, name);
  };
  const files: string[] = [];
  for (const [i, { id, encrypter }] of custodians.entries())
    files.push(await create(`${id}.age`, armor.encode(await encrypter.encrypt(shares[i]!))));
  if (threshold === ids.length) context.warn?.('every share is needed, so losing one loses the PIN');
  return {
    sealed: await create(SEALED, `${JSON.stringify(sealed, null, 2)}\n`),
    shares: files,
    threshold,
    changed: true,
  };
}

async function pinToSeal(context: CliContext, flags: SealFlags) {
  if (!flags.generate && context.stdin.isTTY)
    throw usage('pipe the PIN to standard input, or add --generate');
  const pin = flags.generate
    ? generatePin(flags.profile, flags.user)
    : await readInput(context, '-', MAX_PIN_BYTES);
  requirePinFormat(flags.profile, decodeText(pin, 'the PIN'));
  return pin;
}

/** A sealed file lets nobody test a guess at the PIN, and names no age keys, so neither is compared. */
async function existingSeal(directory: string, shown: string, threshold: number, ids: readonly string[]) {
  const sealed = await readSealedFile(join(directory, SEALED));
  const holders = sealed.custodians.map(({ id }) => id);
  if (sealed.threshold !== threshold || holders.toSorted().join() !== ids.toSorted().join()) {
    throw new CliError(EXIT.failed, `${shown} holds a PIN for ${sealed.threshold} of ${holders.join(', ')}`, {
      advice: 'to change the custodians or the threshold, seal the PIN into a new directory',
    });
  }
  // The custodians may have taken their shares.
  const shares = ids.map((id) => `${id}.age`).filter((name) => existsSync(join(directory, name)));
  return {
    sealed: join(shown, SEALED),
    shares: shares.map((name) => join(shown, name)),
    threshold,
    changed: false,
  };
}

/** Errors never quote the key, because it may be a private one. */
function parseCustodian(text: string) {
  const [, id = '', key = ''] = /^([^=]*)=\s*(.*)$/s.exec(text.trim()) ?? [];
  if (!CUSTODIAN_ID.test(id))
    throw usage('--custodian must be ID=KEY, with an ID of up to 64 of a-z, 0-9 and . _ @ -');
  const encrypter = new Encrypter();
  try {
    encrypter.addRecipient(key);
  } catch {
    throw usage(`the key of custodian ${id} is not an age public key; \`age-keygen -y key.txt\` prints one`);
  }
  return { id, key, encrypter };
}
