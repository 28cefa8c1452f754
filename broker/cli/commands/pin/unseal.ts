/** Implements `lastmile pin unseal`, which collects shares on tmpfs and writes the PIN there at the threshold. */

import { existsSync, readFileSync, statfsSync } from 'node:fs';
import { mkdir, readdir, readFile, rm, stat } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import {
  type Custody,
  custodyFile,
  custodyOf,
  isInCustody,
  type SealedPinReference,
  sealId,
} from '../../../../hsm-adapters/supervisor/pin-custody.ts';
import { shellPath } from '../../../base/command-hint.ts';
import { decodeLossily } from '../../../base/decode.ts';
import { configuredPathProblem } from '../../../common/config/file-checks.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { deniedMessage } from '../../../common/fs/file-content.ts';
import { isFileMissing, replaceFile } from '../../../common/fs/replace-file.ts';
import { isDenied } from '../../../common/text/read-file.ts';
import { readSealedFile, type SealedFile, sealedFileError } from '../../../keys/tokens/sealed-file.ts';
import { parseConfig } from '../../../server/config/config.ts';
import { becomeServiceUser } from '../../../server/config/service-user.ts';
import { readFileBytes, readTextInput } from '../../input/files.ts';
import type { CliContext } from '../../shared/context.ts';
import { requirePinFormat } from './pin-format.ts';
import { custodianOf, parseShare, recoverPin } from './shares.ts';

const SHARE_LIFETIME_MS = 3_600_000;
const MAX_INPUT_BYTES = 1 << 20;
// TMPFS_MAGIC and RAMFS_MAGIC in statfs(2).
const TMPFS = 0x01021994;
const RAMFS = 0x858458f6;
/** A symbolic link could lead to a disk. */
const SECRET = { mode: 0o400, throughLink: false };

const shareFile = ({ path }: SealedPinReference, id: string): string => `${path}.share-${id}`;

async function readToken(context: CliContext, configPath: string, name: string) {
  // `loadConfig` would require the systemd credentials, which only the service has.
  const config = parseConfig(await readFileBytes(context, configPath, MAX_INPUT_BYTES), { file: configPath });
  const token = config.tokens.find((one) => one.name === name);
  const sources = [token?.pin, token?.nextPin].filter(isInCustody);
  if (token === undefined || sources.length === 0)
    throw new CliError(EXIT.usage, `${configPath} has no token \`${name}\` with a \`sealed\` PIN`);
  return { config, token, sources };
}

/** Deletes the shares given so far. It reads no sealed file, which may be gone or name other custodians by now. */
export async function abandonUnseal(context: CliContext, configPath: string, name: string) {
  const { config, sources } = await readToken(context, configPath, name);
  becomeServiceUser(config);
  const discarded: string[] = [];
  for (const pin of sources) {
    const prefix = basename(shareFile(pin, ''));
    const files = await readdir(dirname(pin.path)).catch((error: unknown) => {
      if (isFileMissing(error)) return [];
      throw error;
    });
    for (const file of files.filter((one) => one.startsWith(prefix))) {
      const id = file.slice(prefix.length);
      await rm(shareFile(pin, id), { force: true });
      discarded.push(id);
    }
  }
  return { token: name, discarded };
}

export async function unseal(context: CliContext, configPath: string, name: string) {
  const { config, token, sources } = await readToken(context, configPath, name);
  const share = await readShare(context);
  becomeServiceUser(config);
  const { pin, sealed, id } = await findSource(sources, share);
  await prepareDirectory(context, dirname(pin.path));
  for (const place of config.places.filter(({ path }) => [configPath, pin.path, pin.sealed].includes(path))) {
    const problem = configuredPathProblem(place, config);
    if (problem !== undefined) throw new CliError(EXIT.failed, problem);
  }

  const { threshold } = sealed;
  const discardShares = () =>
    Promise.all(sealed.custodians.map((one) => rm(shareFile(pin, one.id), { force: true })));
  if (custodyOf(pin) === undefined) {
    if ((await pendingShares(context, pin, sealed)).has(id))
      throw new CliError(
        EXIT.failed,
        `the share of ${id} was already given: another custodian must give theirs`,
      );
    await replaceFile(shareFile(pin, id), share, SECRET);
  }
  // Read after writing, so that the last of several concurrent commands sees every share.
  const shares = await pendingShares(context, pin, sealed);
  const given: Custody = {
    seal: sealId(pin),
    threshold,
    shares: sealed.custodians.length,
    custodians: [...shares.keys()],
  };
  if (shares.size >= threshold) {
    try {
      const secret = await recoverPin(sealed, [...shares.values()]);
      if (secret === undefined) throw sealedFileError(pin.sealed);
      // The seal may be the PIN's only copy, so even invalid text is written. A worker refuses it before any login.
      requirePinFormat(token.profile, decodeLossily(secret, 'the PIN'));
      if (existsSync(pin.path) && !secret.equals(await readFile(pin.path)))
        throw new CliError(EXIT.failed, `${pin.path} holds another PIN, which may be its only copy`, {
          advice:
            'configure a new PIN as `next_pin` with its own `file`, or delete this file if its PIN is obsolete; then give the shares again',
        });
      await replaceFile(pin.path, secret, SECRET);
      await replaceFile(custodyFile(pin), JSON.stringify(given), SECRET);
    } catch (error) {
      await discardShares();
      throw error;
    }
  }
  const custody = custodyOf(pin);
  if (custody !== undefined) await discardShares();
  const { custodians } = custody ?? given;
  const source = pin === token.pin ? 'pin' : 'next_pin';
  return { token: name, source, state: custody ? 'unsealed' : 'sealed', threshold, custodians };
}

async function readShare(context: CliContext): Promise<Buffer> {
  if (context.stdin.isTTY) context.stderr.write('Paste the decrypted share, then press Enter and Ctrl-D.\n');
  const text = await readTextInput(context, '-', MAX_INPUT_BYTES);
  const share = parseShare(text);
  if (share !== undefined) return share;
  const problem = /AGE ENCRYPTED/.test(text) ? 'is still encrypted' : 'is not exactly one complete share';
  throw new CliError(EXIT.usage, `standard input ${problem}`, {
    advice: 'pipe in the output of `age -d -i key.txt ID.age`',
  });
}

/** An unreadable sealed file does not block the token's other one. */
async function findSource(sources: readonly SealedPinReference[], share: Uint8Array) {
  let failure: unknown;
  for (const pin of sources) {
    try {
      if (isDenied(pin.sealed)) throw new CliError(EXIT.failed, deniedMessage(pin.sealed));
      const sealed = await readSealedFile(pin.sealed);
      const id = custodianOf(sealed, share);
      if (id !== undefined) return { pin, sealed, id };
    } catch (error) {
      failure = error;
    }
  }
  const files = sources.map(({ sealed }) => sealed).join(' or ');
  throw (
    failure ??
    new CliError(EXIT.failed, `the share does not match ${files}: it is damaged, or belongs to another PIN`)
  );
}

async function prepareDirectory(context: CliContext, directory: string): Promise<void> {
  let nearest = directory;
  while (!existsSync(nearest)) nearest = dirname(nearest);
  const { type } = statfsSync(nearest);
  if (type !== TMPFS && type !== RAMFS)
    throw new CliError(EXIT.failed, `${directory} is not on tmpfs or ramfs, so a disk would hold the PIN`, {
      advice: "set the PIN's `file` to a path in /run/lastmile-pins",
    });
  if (type === TMPFS && existsSync('/proc/swaps') && /\n\S/.test(readFileSync('/proc/swaps', 'utf8')))
    context.warn?.('swap is on, so the PIN may reach a disk: turn swap off, encrypt it, or use ramfs');
  await mkdir(directory, { recursive: true, mode: 0o700 }).catch((cause: NodeJS.ErrnoException) => {
    const uid = process.getuid?.();
    throw new CliError(EXIT.failed, `user id ${uid} cannot create ${directory}: ${cause.code}`, {
      advice: `as root, run \`install -d -m 0700 -o ${uid} ${shellPath(directory)}\``,
      cause,
    });
  });
}

/** Returns the stored shares by custodian. Deletes those that have expired or belong to an earlier sealed file. */
async function pendingShares(context: CliContext, pin: SealedPinReference, sealed: SealedFile) {
  const shares = new Map<string, Buffer>();
  for (const { id } of sealed.custodians) {
    const file = shareFile(pin, id);
    try {
      const share = await readFile(file);
      const isFresh = Math.abs(Date.now() - (await stat(file)).mtimeMs) <= SHARE_LIFETIME_MS;
      if (!isFresh) context.warn?.(`discarded a share that ${id} gave over an hour ago`);
      if (isFresh && custodianOf(sealed, share) === id) shares.set(id, share);
      else await rm(file);
    } catch (error) {
      if (!isFileMissing(error)) throw error;
    }
  }
  return shares;
}
