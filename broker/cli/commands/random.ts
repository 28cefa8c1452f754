/** Defines `lastmile random`, which gets random bytes from a token's generator. */

import type { Command } from 'commander';
import { positiveInteger } from '../input/arguments.ts';
import { STATEMENT_OPTIONS } from '../input/context-options.ts';
import { ENCODING, encodeResult, rejectUnusedEncoding } from '../input/encoding.ts';
import { callWithApproval, requestIdOptions } from '../input/request-options.ts';
import { WORKLOAD } from '../runner/connections.ts';
import { commandsOf } from '../runner/runner.ts';
import type { CliContext } from '../shared/context.ts';

export function addRandom(program: Command, context: CliContext): void {
  commandsOf(program, context)('random', {
    description:
      "Generate random bytes. The output of a token's generator is mixed with the operating system's.",
    arguments: { '<bytes>': { help: 'number of bytes, 1 to 1024', parse: positiveInteger } },
    options: {
      '--out <file>': 'new or empty output file, readable only by its owner (default: standard output)',
      ...ENCODING,
      ...requestIdOptions('ignored: each retry gets new bytes'),
      ...STATEMENT_OPTIONS,
    },
    examples: ['lastmile random 32 --as payments --encoding hex'],
    connection: WORKLOAD,
    prepare: ({ flags, command }) => rejectUnusedEncoding(command, flags),
    run: (client, { args, flags }) =>
      callWithApproval(context, flags, (options) => client.generateRandom(args.bytes, options), {
        generatesSecret: true,
      }),
    data: ({ random }, { flags }) => encodeResult(context, random, flags.encoding, flags.out),
    isPrivate: true,
    // Random bytes often become secrets, so leave them out of the JSON if they were written to a file.
    json: (result, { flags }) => (flags.out === undefined ? result : { log: result.log }),
  });
}
