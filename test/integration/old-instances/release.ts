/** Runs the command line and the SDK of the release that make.ts records. */

import { join } from 'node:path';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { runLastmile } from '../../fakes/instance/instance.ts';
import { type At, connectOptions } from '../../fakes/instance/instance-clients.ts';

export class Release {
  readonly program: string;
  readonly #checkout: string;

  constructor(checkout: string) {
    this.#checkout = checkout;
    this.program = join(checkout, 'broker/main.ts');
  }

  /** Runs a command against the instance's broker. @throws Error with its output if it fails */
  async lastmile({ directory }: At, line: string): Promise<string> {
    try {
      return await runLastmile(
        [...line.split(' '), '--instance', directory, '--timeout', '60'],
        this.program,
      );
    } catch (error) {
      // The change is applied. The member that has never run cannot confirm it.
      if (/ended with 5:.*^not confirmed by \S+\/joiner: it has never sent/ms.test(error.message)) return '';
      throw error;
    }
  }

  /** Connects the release's SDK with the client profile `ledger`. */
  async connectLedger(at: At, options: object): Promise<LastmileClient> {
    const { connect } = await import(join(this.#checkout, 'broker/client/client.ts'));
    return connect({ ...connectOptions(at, 'ledger', 'target'), ...options });
  }
}
