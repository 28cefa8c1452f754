/** The `lastmile-agent openpgp` command. */

import { accessSync, constants, existsSync, statSync, writeFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { describeLostOutput, printOutput } from '../../../common/fs/standard-streams.ts';
import { fileId, holdsPrivateKey } from '../core/protected-files.ts';
import type { Command } from '../core/service.ts';
import { type Settings, UsageError } from '../core/settings.ts';
import { certify, revoke } from './certificates.ts';
import { runningAgent } from './running-agent.ts';
import { convertSecretKey } from './secret-keys.ts';
import { signFile } from './sign-file.ts';

const USAGE = 'certificate | sign FILE | revoke | convert SECRET-KEY';

export const OPENPGP: Command = {
  name: 'openpgp',
  summary: 'Create an OpenPGP certificate, signature or revocation, for apt, rpm, Maven and git',
  usage: USAGE,
  options: [
    { name: 'key', value: 'KEY', help: 'the RSA or ECDSA key (default: the one that matches --public-key)' },
    {
      name: 'key-version',
      value: 'N',
      help: 'use this version (default: the newest active one that matches)',
    },
    { name: 'public-key', value: 'FILE', help: "the key's OpenPGP certificates, armored or binary" },
    { name: 'output', value: 'FILE', help: 'write to this file instead of standard output' },
    { name: 'time', value: 'SECONDS', help: 'Unix time of the signature and of a new key (default: now)' },
    { name: 'digest-algo', value: 'HASH', help: 'SHA256, SHA384 or SHA512, if the key has several' },
    { name: 'user-id', value: 'TEXT', help: 'certificate: the owner, such as `Releases <rel@example.org>`' },
    {
      name: 'expires',
      value: 'WHEN',
      help: 'certificate: 90d, 2y, YYYY-MM-DD or never (default: unchanged, or never)',
    },
    {
      name: 'subkey',
      value: 'ID',
      help: 'certificate, revoke: change only the subkey with this fingerprint',
    },
    { name: 'armor', help: 'sign: write the detached signature as text' },
    { name: 'clearsign', help: 'sign: write the text followed by its signature' },
    { name: 'local-user', value: 'ID', help: 'select a certificate by fingerprint, key ID or user ID' },
    { name: 'all-versions', help: 'sign: use every active version that has a certificate, for apt' },
    {
      name: 'cosigner',
      value: 'ID',
      multiple: true,
      help: 'sign: also use the certificate with this ID or path',
    },
    { name: 'status-fd', value: 'N', help: "sign: write gpg's SIG_CREATED line to this file descriptor" },
    { name: 'superseded', help: 'revoke: declare that earlier signatures stay valid' },
    {
      name: 'passphrase-file',
      value: 'FILE',
      holds: 'secret',
      help: 'convert: the passphrase of the GnuPG key to write as PEM',
    },
  ],
  async run([action = '', ...files], settings, open) {
    if (files.length !== { certificate: 0, sign: 1, revoke: 0, convert: 1 }[action])
      throw new UsageError(`write lastmile-agent openpgp ${USAGE}`);
    if (action === 'convert') return convertSecretKey(settings, files[0]!);
    const now = Math.floor(Date.now() / 1000);
    const time = settings.text('time') ? settings.count('time') : now;
    if (time > now) throw new UsageError('--time is in the future: give seconds since 1970');
    const statusFd = settings.text('status-fd') && settings.count('status-fd');
    const write = writer(settings, [
      ...files,
      ...settings.list('cosigner'),
      ...settings.pathsExcept('output'),
    ]);
    const agent = runningAgent(settings) ?? (await open());
    if (action !== 'sign')
      return write(await (action === 'revoke' ? revoke : certify)(agent, settings, time));
    const { output, status } = await signFile(agent, settings, time, files[0]!);
    await write(output);
    if (statusFd === 1) await printOutput(status);
    else if (statusFd) writeFileSync(statusFd, status);
  },
};

/** Checks the output file at once, so that no approval is spent on a signature that cannot be saved. */
function writer(settings: Settings, inputs: readonly string[]): (output: Buffer | string) => Promise<void> {
  const file = settings.text('output');
  if (file === undefined || file === resolve('-')) return printOutput;
  const id = fileId(file);
  const isInput = id !== undefined && [0, ...inputs].some((input) => fileId(input) === id);
  if (isInput || statSync(file, { throwIfNoEntry: false })?.isDirectory()) {
    throw new UsageError(`--output: ${file} is an input or a folder: choose another file`);
  }
  if (id !== undefined && holdsPrivateKey(file)) {
    throw new UsageError(`--output: ${file} is a private key: choose another file`);
  }
  accessSync(existsSync(file) ? file : dirname(file), constants.W_OK);
  return async (output) => {
    try {
      writeFileSync(file, output);
    } catch (cause) {
      throw new Error(describeLostOutput(file, cause as Error), { cause });
    }
  };
}
