#!/bin/sh
// 2>/dev/null; exec node -- "$0" "$@"
// The shell runs the line above, and Node skips it. deploy/build/command-header.ts explains why.
/** The `lastmile-gpg` command, which takes gpg's place in programs that sign. */

import { isClosedPipe, printOutput, standardError } from '../../common/fs/standard-streams.ts';
import { agentArguments } from './openpgp/gpg-arguments.ts';
import { isListing, listKeys } from './openpgp/gpg-listing.ts';
import { parseGpgCall } from './openpgp/gpg-options.ts';

const HELP = `Usage: lastmile-gpg --detach-sign|--clearsign [--armor] [-u CERTIFICATE]... [-o OUTPUT] [FILE]
       lastmile-gpg --list-keys|--list-secret-keys [--with-colons] [CERTIFICATE]...

Sign in place of gpg for git, rpmsign, Maven, GoReleaser, debsign, dpkg-buildpackage and aptly.
Run them under lastmile-agent exec.

CERTIFICATE is the path of the key's OpenPGP certificate. If LASTMILE_OPENPGP_PUBLIC_KEY has that path,
it may be the key's name, fingerprint, key ID or user ID. Each -u adds a signature.
With LASTMILE_OPENPGP_ALL_VERSIONS=true, every active version that has a matching certificate signs.
`;
/** aptly looks for "(GnuPG", debsign reads the third word, and Maven reads the first number. */
const VERSION = 'gpg (GnuPG-compatible/Lastmile) 2.2.0\n';

/** Returns the output of a call that needs no broker. */
function localOutput(args: string[]): string | undefined {
  // As in gpg, whatever follows these is ignored.
  const call = parseGpgCall(/^(--version|--help|-h)$/.test(args[0] ?? '') ? args.slice(0, 1) : args);
  if (call.values.version) return VERSION;
  if (call.values.help) return HELP;
  if (isListing(call)) return listKeys(call, process.env, Date.now() / 1000);
  return undefined;
}

const args = process.argv.slice(2);
let output: string | undefined;
try {
  output = localOutput(args);
  if (output === undefined) process.argv.splice(2, args.length, ...agentArguments(args, process.env));
} catch (error) {
  standardError().stream.write(
    `lastmile-gpg: ${(error as Error).message.split('. To specify')[0]} (see --help)\n`,
  );
  process.exit(2);
}
if (output === undefined) await import('./main.ts');
else await printOutput(output).catch(failToPrint);

function failToPrint(error: Error): void {
  if (!isClosedPipe(error)) standardError().stream.write(`lastmile-gpg: ${error.message}\n`);
  process.exitCode = 1;
}
