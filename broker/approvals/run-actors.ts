/**
 * Remembers who acted in each CI run, so that none of them can approve any of its requests.
 *
 * A token names only whoever runs that job, which a retry can change. The records are independent of approvals and
 * never expire, because GitLab can retry a pipeline of any age. A run has one record for each account.
 */

import { hash } from 'node:crypto';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { ApprovalPolicy } from '../../policy/quorum.ts';
import { Failure } from '../common/errors/failure.ts';
import { type Account, RUN_ACTORS } from '../state/records/namespaces.ts';
import { type LoggedRecord, loggedRecord, RecordStore } from '../state/records/record-store.ts';
import type { StateStore } from '../state/sqlite/database.ts';
import { ApprovalRows } from '../state/tables/approval-rows.ts';
import { asFailure, awaitStore } from './refusals.ts';
import { type ClaimSet, checkOwnRun } from './request/verified-claims.ts';

export interface RunActorsOptions {
  readonly state: StateStore;
  readonly policy: () => Pick<ApprovalPolicy, 'approvers'>;
  readonly hasIssuer?: ((name: string) => boolean) | undefined;
}

interface Run {
  /** The claim that identifies the run. */
  readonly claim: keyof typeof RUN_ACTORS;
  readonly runId: string;
}

const RUN_CLAIMS = ['run_id', 'pipeline_id'] as const;
/** Stored even if no approver is linked by them, so that a later link applies to earlier requests. */
const ACCOUNT_CLAIMS = ['actor', 'actor_id', 'user_email', 'user_id', 'user_login'];
const PAGE = 200;

export class RunActors {
  readonly #options: RunActorsOptions;
  readonly #records: RecordStore;
  /** The last change to an approval that `recordOpeners` has read. */
  #change = 0;

  constructor(options: RunActorsOptions) {
    this.#options = options;
    this.#records = new RecordStore(options.state);
  }

  /** Returns the account claims of everyone who acted in the runs of these tokens. In a cluster, catch up first. */
  of(tokens: readonly ClaimSet[] = []): ClaimSet[] {
    const { hasIssuer = () => true } = this.#options;
    return tokens.flatMap((token) =>
      runsOf(token)
        .flatMap((run) => this.#records.list(RUN_ACTORS[run.claim], run))
        // An issuer that is no longer configured may be this one under its old name.
        .filter(({ issuer }) => issuer === token.issuer || !hasIssuer(issuer))
        .map(({ claims }) => ({ issuer: token.issuer, claims })),
    );
  }

  /** Durably records the actors of a request that needs approval. @throws Failure BUSY, STATE_UNAVAILABLE */
  async record(tokens: readonly ClaimSet[] = []): Promise<void> {
    for (const actor of this.#actorsOf(tokens)) {
      await awaitStore(this.#records.insert(RUN_ACTORS[actor.claim], actor));
    }
  }

  /**
   * Records an approver's job when it attests, whatever it requests afterwards. Returns the records for the audit entry,
   * from which a restore recovers them. Other jobs are left out, or every CI run would add a permanent record.
   * @throws Failure BUSY
   */
  async recordApprovers(tokens: readonly ClaimSet[]): Promise<readonly LoggedRecord[]> {
    const actors = this.#actorsOf(
      tokens.filter((token) => runsOf(token).length > 0 && this.#isApprover(token)),
    );
    for (const actor of actors) {
      try {
        await this.#records.insert(RUN_ACTORS[actor.claim], actor);
      } catch (error) {
        // Attestation must work without the cluster's database. The record waits in the durable outbox.
        if (error instanceof Failure && error.reason === 'STATE_UNAVAILABLE') continue;
        throw asFailure(error);
      }
    }
    return actors.map((actor) => loggedRecord(RUN_ACTORS[actor.claim], actor));
  }

  /** Records who opened the stored approvals that have no such record. @throws Failure; the next call resumes */
  async recordOpeners(): Promise<void> {
    const approvals = new ApprovalRows(this.#options.state);
    for (;;) {
      const page = approvals.changedSince(this.#change, PAGE);
      for (const { facts, change } of page) {
        await this.record(facts?.claimSets);
        this.#change = change;
        if (page.length === PAGE) await nextTurn();
      }
      if (page.length < PAGE) return;
    }
  }

  #isApprover(token: ClaimSet): boolean {
    const { approvers } = this.#options.policy();
    return [...approvers.values()].some((approver) => checkOwnRun(approver, [token]) !== undefined);
  }

  #actorsOf(tokens: readonly ClaimSet[]): (Run & Account)[] {
    return tokens.flatMap((token) => runsOf(token).map((run) => ({ ...run, ...this.#accountOf(token) })));
  }

  #accountOf({ issuer, claims }: ClaimSet): Account {
    const names = new Set(ACCOUNT_CLAIMS);
    for (const { alsoActsAs = [] } of this.#options.policy().approvers.values())
      for (const link of alsoActsAs) if (link.issuer === issuer) names.add(link.claim);
    return { issuer, claims: Object.fromEntries(Object.entries(claims).filter(([name]) => names.has(name))) };
  }
}

/** Returns a token's runs. They omit the issuer's name, which can change. */
function runsOf({ claims }: ClaimSet): Run[] {
  return RUN_CLAIMS.flatMap((claim) => {
    const id = claims[claim];
    return id ? { claim, runId: String(id) } : [];
  });
}

/** Names a token's runs in the request keys of approvals. Those keys are stored, so the format must not change. */
export function runNamesOf(token: ClaimSet): string[] {
  return runsOf(token).map(({ claim, runId }) => `${claim}/${hash('sha256', runId, 'base64url')}`);
}
