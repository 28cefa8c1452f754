/** Defines `lastmile login`, which exchanges an ID token for a short-lived X.509-SVID. */

import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { Command } from 'commander';
import { messageOf } from '../../../base/unknown.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { replaceFile } from '../../../common/fs/replace-file.ts';
import type { Connection } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import { instanceOption, jsonOption } from '../../shared/common-options.ts';
import {
  CLI_ATTEMPTS,
  type ConnectionFlags,
  readProfile,
  timeoutOption,
  withCallerType,
} from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { requireProfileField } from '../../shared/profile.ts';

/** A login connects only once the provider has issued its token, and takes every address from the client profile. */
const LOGIN: Connection<ConnectionFlags, undefined> = {
  addOptions: (command, context) =>
    command
      .addOption(instanceOption(context))
      .option('--as <name>', 'client profile to log in: client/<name>.json in the instance directory')
      .addOption(timeoutOption(30))
      .addOption(jsonOption()),
  open: (_context, _flags, use) => withCallerType('login', () => use(undefined)),
};

export function addLogin(program: Command, context: CliContext): void {
  commandsOf(program, context)('login', {
    description:
      "Log in with your company's OpenID provider, and save a short-lived certificate for a client profile that has a `login` block.",
    options: { '--device': 'enter a code in a browser on another machine' },
    examples: ['lastmile login --as sso-auditor'],
    connection: LOGIN,
    run: (_, { flags }) => logIn(context, flags, flags.device === true),
    text: ({ spiffeId, expires }) => `logged in as ${spiffeId} until ${expires}\n`,
  });
}

async function logIn(context: CliContext, flags: ConnectionFlags, usesDevice: boolean) {
  const profile = readProfile(context, flags, 'control');
  const { login } = profile;
  if (login === undefined)
    throw new CliError(EXIT.usage, `${profile.file} has no \`login\` block`, {
      advice: 'select another profile with --as, or add the block: see docs/guides/single-sign-on.md',
    });
  context.outputs?.addOutput(dirname(profile.file), 'the login', 'directory');
  const broker = {
    target: requireProfileField(profile, 'target'),
    brokerId: requireProfileField(profile, 'brokerId'),
    selfSigned: { trustBundleFile: requireProfileField(profile, 'trustBundle') },
    deadlineMs: flags.timeout,
    maxAttempts: CLI_ATTEMPTS,
  };
  const [{ fetchIdToken }, { connect }] = await Promise.all([
    import('./provider.ts'),
    import('../../../client/client.ts'),
  ]);
  const idToken = await fetchIdToken(context, login, usesDevice, flags.timeout);
  await using client = await connect({ ...broker, evidence: [{ from: 'callback', get: () => idToken }] });
  const { spiffeId: loginId } = await client.identity();
  const spiffeId = `${login.prefix}/${loginId.split('/').at(-1)}`;
  const { publicKey, privateKey } = generateKeyPairSync('ec', {
    namedCurve: 'P-256',
    publicKeyEncoding: { type: 'spki', format: 'pem' },
    privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
  });
  const signer = { key: login.key, profile: login.profile, lifetimeSeconds: login.lifetime };
  const { pem } = await client.signCertificate({ ...signer, publicKey, uris: [spiffeId] });
  const [certificate, key] = [profile.certificate!, profile.key!];
  try {
    // An interruption then leaves no certificate, instead of a mismatched pair, and no old file passes on its mode.
    for (const file of [certificate, key]) await rm(file, { force: true });
    await replaceFile(key, privateKey);
    await replaceFile(certificate, pem);
  } catch (cause) {
    throw new CliError(EXIT.failed, `cannot save the login: ${messageOf(cause)}`, { cause });
  }
  const expires = new X509Certificate(pem).validToDate.toISOString();
  return { spiffeId, loginId, expires, certificate, key };
}
