/** Formats what the demo prints after its steps: commands to try, and the caveats. */

import { join } from 'node:path';
import { httpsOrigin } from '../../../api/gateway/protocol.ts';
import {
  type CommandLine,
  commandName,
  lastmileLine,
  shellWord,
  withOptions,
} from '../../../base/command-hint.ts';
import { loadConfig } from '../../../server/config/config.ts';
import { commandSetup } from './command-setup.ts';
import { APPROVERS, KEYS, privateKeyFile, WORKLOAD } from './tour/cast.ts';

/** @param shown the instance's directory as the user would type it */
export function nextSteps(directory: string, shown: string, tourDirectory: string): string {
  const instance = shown === '.lastmile' ? undefined : shown;
  const run = (line: CommandLine): string => `  ${withOptions(line, { instance })}\n`;
  return [
    '\nServing until Ctrl-C. In a second terminal, in this directory, approve a request of your own.\n',
    'It gets APPROVAL_REQUIRED at first, and a signature after both votes:\n\n',
    approvalCommands(tourDirectory),
    `\nUse the instance in ${shown}, which is kept. The console shows key use, denials and findings in your browser:\n\n`,
    run(lastmileLine`sign payments/jwt README.md --algorithm ES256 --as payments --encoding base64`),
    run(lastmileLine`audit query --as auditor`),
    run(lastmileLine`console`),
    `\nApprovers' page: ${pagesLine(directory, shown)}\n`,
    'Passkeys need a browser that trusts its certificate: see docs/guides/try-a-passkey.md.\n',
  ].join('');
}

function approvalCommands(directory: string): string {
  const as = (name: string): string => `--as ${name} --instance "$TOUR"`;
  const sign = `echo 'my release' | ${lastmileLine`sign ${KEYS.approved} --encoding base64`} ${as(WORKLOAD.name)}`;
  const lines = [
    ...commandSetup(process.env),
    `TOUR=${shellWord(directory)}`,
    sign,
    `ID=$(${lastmileLine`approvals list`} ${as(APPROVERS[0].name)} | awk 'NR == 2 { print $1 }')`,
    ...APPROVERS.map(
      ({ name }) =>
        `${lastmileLine`approvals approve "$ID" --yes`} --jws-key "${privateKeyFile('$TOUR', name)}" ${as(name)}`,
    ),
    sign,
  ];
  return lines.map((line) => `  ${line}\n`).join('');
}

function pagesLine(directory: string, shown: string): string {
  const { pages } = loadConfig(join(directory, 'lastmile.yaml')).listen;
  if (pages === undefined) return `off; to turn it on, add listen.pages to ${shown}/lastmile.yaml`;
  return httpsOrigin(pages.name, pages.publicPort ?? pages.address.port);
}

/** Shortens the summary of each alarm to the words before its explanation. */
export function caveats(summaries: readonly string[]): string {
  const topics = new Set(summaries.map((summary) => summary.replace(/: .*/s, '')));
  const all = ['the demo plays the CI issuer and the approvers', ...topics];
  return `\nCaveats: ${all.join('; ')}. See ${commandName('status')}.\n`;
}
