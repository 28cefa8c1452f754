/** Reports which brokers in a cluster have confirmed a command's changes. */

import { lastmile } from '../../base/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { Confirmation__Output } from '../../proto/gen/lastmile/v1/Confirmation.ts';
import type { UnconfirmedBroker__Output } from '../../proto/gen/lastmile/v1/UnconfirmedBroker.ts';
import { printable } from './output.ts';

const STATES: Readonly<Record<string, string>> = {
  behind: 'it is running, but did not respond in time',
  silent: 'it has stopped sending heartbeats',
  stopped: 'it is stopped, and will apply the change when it starts and reaches the database',
  'never-heard': 'it has never sent a heartbeat',
  'not-told': 'it has not been notified',
};

const NOT_REPLICATED = 'the change is applied and stored on this broker, but not replicated yet';

export class Confirmations {
  #last: Confirmation__Output | undefined;

  /** Keeps only the latest confirmation. The journal is totally ordered, so it implies all earlier ones. */
  readonly record = (confirmation: Confirmation__Output): void => {
    this.#last = { ...confirmation, takesAway: confirmation.takesAway || this.#last?.takesAway === true };
  };

  text(): string {
    if (this.#last === undefined) return '';
    const { confirmed, unconfirmed, takesAway } = this.#last;
    const lines = unconfirmed.map((broker) => {
      const why = `not confirmed by ${broker.origin}: ${STATES[broker.state] ?? broker.state}`;
      return takesAway ? `${why}; ${exposureText(broker)}` : why;
    });
    return [`applied on ${confirmed.join(', ')}`, ...lines].map((line) => `${printable(line)}\n`).join('');
  }

  json(): object | undefined {
    if (this.#last === undefined) return undefined;
    const { confirmed, unconfirmed, unsent } = this.#last;
    return {
      cluster: {
        confirmed,
        unconfirmed: unconfirmed.map((broker) => ({
          origin: broker.origin,
          state: broker.state,
          mayGoOnSeconds: exposureSeconds(broker),
        })),
        unsent,
      },
    };
  }

  /** A cluster's only member has no peer that could still allow the access, but its disk has the only copy of the change. */
  warnIfOnlyCopy(warn: (warning: string) => void): void {
    if (this.#last === undefined) return;
    const { unconfirmed, unsent } = this.#last;
    if (unsent === '' || unconfirmed.length > 0) return;
    warn(
      `${NOT_REPLICATED}: ${unsent}; repeat the command if this broker's disk is lost or reverted before the database is available`,
    );
  }

  /** @throws CliError if a broker has not confirmed a restrictive change, and so may still allow the access */
  requireAll(): void {
    if (this.#last?.takesAway !== true || this.#last.unconfirmed.length === 0) return;
    const { confirmed, unconfirmed, unsent } = this.#last;
    const all = confirmed.length + unconfirmed.length;
    if (unsent !== '') {
      throw new CliError(EXIT.incomplete, `${NOT_REPLICATED}: ${unsent}`, {
        advice:
          'it will replicate when the database is available; until then, run the same command against each other broker directly, with --control',
      });
    }
    throw new CliError(
      EXIT.incomplete,
      `the change is applied, but ${unconfirmed.length} of ${all} brokers did not confirm it`,
      {
        advice: `${lastmile`status --all`} shows when they have applied it; until then, stop them, or freeze on each directly, with --control`,
      },
    );
  }
}

/** Returns how long the broker may keep serving without the change, or null if there is no limit. */
function exposureSeconds(broker: UnconfirmedBroker__Output): number | null {
  return Object.hasOwn(broker, 'mayGoOnSeconds') ? Number(broker.mayGoOnSeconds) : null;
}

function exposureText(broker: UnconfirmedBroker__Output): string {
  const seconds = exposureSeconds(broker);
  if (seconds === null) return 'it keeps serving without the change';
  if (seconds === 0)
    return 'its grace period has expired, so it uses no keys unless it is connected to a different database';
  const time = seconds < 120 ? `${seconds} s` : `${Math.ceil(seconds / 60)} min`;
  return `without the database it may keep serving without the change for about ${time}`;
}
