/** The command line of `npm run package`, `package:sign` and `package:verify`. See docs/guides/verify-a-release.md. */

import { createPrivateKey, createPublicKey, type KeyObject } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { Command, CommanderError } from 'commander';
import { makeRelease } from './package.ts';
import { ENVELOPE_FILE, signRelease, verifyRelease } from './provenance.ts';
import { ReleaseError } from './release-error.ts';

/** Resolves a path from the caller's directory, because npm runs scripts in the root of the clone. */
const at = (path: string): string => resolve(process.env['INIT_CWD'] ?? '.', path);
const say = (lines: readonly string[]): void => void process.stdout.write(`${lines.join('\n')}\n`);

/** Uses standard error, because standard output lists the release's files. */
function showStep(step: string): void {
  process.stderr.write(`[${Math.round(process.uptime())} s] ${step}\n`);
}

function keysIn(file: string, read: (pem: string) => KeyObject): readonly [KeyObject, ...KeyObject[]] {
  try {
    const [first, ...more] =
      readFileSync(at(file), 'utf8').match(/-----BEGIN ([A-Z ]*KEY)-----[\s\S]*?-----END \1-----/g) ?? [];
    if (first === undefined) throw new Error('it contains no PEM key');
    return [read(first), ...more.map(read)];
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    throw new ReleaseError('KEY_UNUSABLE', `${file} cannot be read as a key: ${why}`, error);
  }
}

const program = new Command('release').exitOverride();
const verb = (name: string, description: string): Command =>
  program.command(name).description(description).argument('[directory]', 'the release directory', 'release');

verb('package', 'Build the tarball, .deb, .rpm, client libraries, SBOM and provenance for this commit.')
  .option('--no-deb', 'skip the .deb')
  .option('--no-rpm', 'skip the .rpm')
  .option('--no-clients', 'skip the client libraries')
  .action(async (directory: string, flags: { deb: boolean; rpm: boolean; clients: boolean }) => {
    const extras = (['deb', 'rpm'] as const).filter((format) => flags[format]);
    const names = await makeRelease(at(directory), extras, flags.clients, showStep);
    say(names.map((name) => join(directory, name)));
  });

verb('sign', 'Sign the provenance with a key file. For a key in an HSM, use `lastmile sign-dsse`.')
  .requiredOption('--key <file>', 'private key, PEM, not encrypted')
  .action((directory: string, { key }: { key: string }) => {
    signRelease(at(directory), keysIn(key, createPrivateKey)[0]);
    say([join(directory, ENVELOPE_FILE)]);
  });

verb('verify', "Verify the provenance's signature and every file's digest.")
  .requiredOption('--public-key <file>', 'public key, PEM; if the file has several, any one may have signed')
  .requiredOption(
    '--commit <id>',
    'the full id of the commit that you expect, so that no older release passes',
  )
  .action((directory: string, flags: { publicKey: string; commit: string }) => {
    const { commit, files } = verifyRelease(
      at(directory),
      keysIn(flags.publicKey, createPublicKey),
      flags.commit,
    );
    say([`verified: built from commit ${commit}`, ...files.map(({ name, sha256 }) => `${sha256}  ${name}`)]);
  });

try {
  await program.parseAsync();
} catch (error) {
  if (error instanceof CommanderError) process.exitCode = error.exitCode === 0 ? 0 : 2;
  else if (error instanceof ReleaseError) {
    process.stderr.write(`${error.reason}: ${error.message}\n`);
    process.exitCode = 1;
  } else throw error;
}
