/** Reports which brokers in a cluster have confirmed a command's changes. */

import { lastmile } from '../../common/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { Confirmation__Output } from '../../proto/gen/lastmile/v1/Confirmation.ts';
import type { UnconfirmedBroker__Output } from '../../proto/gen/lastmile/v1/UnconfirmedBroker.ts';
import { printable } from './output.ts';

const STATES: Readonly<Record<string, string>> = {
  behind: 'it runs, and has not answered in time',
  silent: 'it is silent',
  stopped: 'it has stopped, and takes this up when it starts with the database',
  'never-heard': 'it has never been heard',
  'not-told': 'it has not been told',
};

export class Confirmations {
  #last: Confirmation__Output | undefined;

  /** Keeps only the latest confirmation. The journal is totally ordered, so it implies all earlier ones. */
  readonly hear = (confirmation: Confirmation__Output): void => {
    this.#last = { ...confirmation, takesAway: confirmation.takesAway || this.#last?.takesAway === true };
  };

  /** Returns the report as text, or an empty string if the command changed nothing in a cluster. */
  text(): string {
    if (this.#last === undefined) return '';
    const { confirmed, unconfirmed, takesAway } = this.#last;
    const lines = unconfirmed.map((broker) => {
      const why = `not confirmed by ${broker.origin}: ${STATES[broker.state] ?? broker.state}`;
      return takesAway ? `${why}; ${goesOn(broker)}` : why;
    });
    return [`in force at ${confirmed.join(', ')}`, ...lines].map((line) => `${printable(line)}\n`).join('');
  }

  /** Returns the report for `--json`, or undefined if the command changed nothing in a cluster. */
  json(): object | undefined {
    if (this.#last === undefined) return undefined;
    const { confirmed, unconfirmed, unsent } = this.#last;
    return {
      cluster: {
        confirmed,
        unconfirmed: unconfirmed.map((broker) => ({
          origin: broker.origin,
          state: broker.state,
          mayGoOnSeconds: secondsOf(broker),
        })),
        unsent,
      },
    };
  }

  /** @throws CliError if a broker has not confirmed a restrictive change, and so may still allow the access */
  requireAll(): void {
    if (this.#last?.takesAway !== true || this.#last.unconfirmed.length === 0) return;
    const { confirmed, unconfirmed, unsent } = this.#last;
    const all = confirmed.length + unconfirmed.length;
    if (unsent !== '')
      throw new CliError(
        EXIT.incomplete,
        `it holds at this broker, over a restart too, and is not sent yet: ${unsent}`,
        {
          advice:
            "it spreads when the database is back; until then give the same command at each other broker's own listener, with --control",
        },
      );
    throw new CliError(
      EXIT.incomplete,
      `it is done, and ${unconfirmed.length} of ${all} brokers did not confirm it`,
      {
        advice: `${lastmile`status --all`} shows when they have it; until then stop them, or freeze at their own listeners, with --control`,
      },
    );
  }
}

/** Returns how long the broker may keep serving without the change, or null if there is no limit. */
function secondsOf(broker: UnconfirmedBroker__Output): number | null {
  return Object.hasOwn(broker, 'mayGoOnSeconds') ? Number(broker.mayGoOnSeconds) : null;
}

function goesOn(broker: UnconfirmedBroker__Output): string {
  const seconds = secondsOf(broker);
  if (seconds === null) return 'it goes on as before';
  if (seconds === 0)
    return 'its grace is over: unless it reaches another database than this one, it uses no key';
  const time = seconds < 120 ? `${seconds} s` : `${Math.ceil(seconds / 60)} min`;
  return `without the database it may go on as before for about ${time}`;
}
