/** Defines `lastmile attest`, which tests a client profile's evidence. */

import type { Command } from 'commander';
import type { Identity, ShownEvidence } from '../../client/client.ts';
import { STATEMENT_OPTIONS } from '../input/context-options.ts';
import { OWN_CONNECTIONS } from '../runner/connections.ts';
import { commandsOf } from '../runner/runner.ts';
import { type ConnectionFlags, withWorkloadClient } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { fields, printableLines } from '../shared/output.ts';
import { suggestedRule } from '../shared/suggested-rule.ts';
import { identityTexts, withProof } from './identity/identity.ts';

const RULE_HEADING =
  '# To require these measurements, add this to `rules` in the policy, and set `keys` and `operations`:';

export function addAttest(program: Command, context: CliContext): void {
  commandsOf(program, context)('attest', {
    description:
      "Send the client profile's evidence to the broker and print the attestation result. The credential is not printed or stored, because every other command attests automatically.",
    options: {
      '--explain':
        'also print the matching rules, a rule that pins the hardware evidence, and the claims of each JWT sent even if it is rejected',
      ...STATEMENT_OPTIONS,
    },
    examples: ['lastmile attest --as payments --explain'],
    connection: OWN_CONNECTIONS,
    run: (_, { flags }) => attest(context, flags, flags.explain === true),
    text: ({ sent, identity, suggested }, { flags }) =>
      [
        ...sent.map(sentText),
        ...(identity === undefined ? [] : identityTexts(identity, flags.explain === true)),
        ...(suggested === undefined ? [] : [`${RULE_HEADING}\n${printableLines(suggested)}`]),
      ].join('\n'),
    json({ sent, identity, suggested }, { flags }) {
      if (identity === undefined && sent.length === 0) return undefined;
      return { ...identity, sent: flags.explain === true ? sent : undefined, suggestedRule: suggested };
    },
    verdict({ identity, error }) {
      if (identity === undefined) throw error;
    },
  });
}

interface Attempt {
  readonly sent: readonly ShownEvidence[];
  readonly identity?: Identity;
  readonly suggested?: string | undefined;
  /** Set instead of `identity`, and thrown once the JWTs that were sent are printed. */
  readonly error?: unknown;
}

async function attest(context: CliContext, flags: ConnectionFlags, isExplained: boolean): Promise<Attempt> {
  // Deduplicate, because a retry sends the same JWTs again.
  const sent = new Map<string, ShownEvidence>();
  try {
    const identity = await withWorkloadClient(
      context,
      flags,
      (client) => client.identity(),
      (options) => ({
        ...withProof(options),
        evidence: options.evidence ?? [],
        onEvidence: (jwt) => isExplained && sent.set(`${jwt.of} ${jwt.source}`, jwt),
      }),
    );
    return {
      sent: [...sent.values()],
      identity,
      suggested: isExplained ? suggestedRule(identity) : undefined,
    };
  } catch (error) {
    return { sent: [...sent.values()], error };
  }
}

function sentText({ of, kind, source, header, claims }: ShownEvidence): string {
  const lines = Object.entries(claims).map(([name, value]) => {
    const at = ['iat', 'nbf', 'exp'].includes(name) ? new Date(Number(value) * 1000).toJSON() : null;
    return `${name} = ${JSON.stringify(value)}${at === null ? '' : ` (${at})`}`;
  });
  return fields([
    ['sent', `${kind} of the ${of}, from ${source}; decoded here, not verified`],
    ['header', JSON.stringify(header)],
    ['claims', lines],
  ]);
}
