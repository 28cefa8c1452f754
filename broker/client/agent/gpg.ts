#!/usr/bin/env node
/** The `lastmile-gpg` command, which takes gpg's place in programs that sign. */

import { agentArguments } from './openpgp/gpg-arguments.ts';

const HELP = `Usage: lastmile-gpg --detach-sign|--clearsign [--armor] [-u CERTIFICATE] [-o OUTPUT] [FILE]

Sign in place of gpg for git, rpmsign and Maven. Run them under lastmile-agent exec.

CERTIFICATE is the path of the key's OpenPGP certificate. If LASTMILE_OPENPGP_PUBLIC_KEY has that path,
it may be the key's name, fingerprint, key ID or user ID.
`;

const args = process.argv.slice(2);
// Maven chooses its options by the version in a line of this form.
if (args[0] === '--version')
  process.stdout.write('gpg (Lastmile, with the signing options of GnuPG) 2.2.0\n');
else if (args[0] === '--help' || args[0] === '-h') process.stdout.write(HELP);
else {
  try {
    process.argv.splice(2, args.length, ...agentArguments(args, process.env));
  } catch (error) {
    process.stderr.write(`lastmile-gpg: ${(error as Error).message.split('. To specify')[0]} (see --help)\n`);
    process.exit(2);
  }
  await import('./main.ts');
}
