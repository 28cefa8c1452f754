/** Raises an alert for each workload and network from which a valid credential was stopped only by its address. */

import { hostOfPeer } from '../../../policy/names/peer-address.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import { lastmile } from '../../base/command-hint.ts';
import { SerialWork } from '../../base/serial-work.ts';
import { messageOf } from '../../base/unknown.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { Caller } from '../../identity/caller.ts';
import { callerFields } from '../../identity/caller-facts.ts';
import { networkOf } from '../anomaly/network.ts';
import { NETWORK_DENIAL, WRONG_NETWORK } from '../anomaly/signals.ts';
import type { AnomalyMonitor } from './monitor.ts';
import type { FindingRecord } from './records.ts';

const MAX_PER_WORKLOAD = 8;
/** A tenth of the monitor's records, so that these findings cannot push out the others. */
const MAX_OPEN = 1000;

/** The first of some denials of one workload and network. */
interface Batch {
  readonly caller: Caller;
  readonly operation: string;
  readonly network: string;
  count: number;
}

interface WrongNetworkOptions {
  readonly monitor: Pick<
    AnomalyMonitor,
    'load' | 'openFindings' | 'finding' | 'raiseAlert' | 'repeatAlert' | 'noteGap'
  >;
  readonly audit: Pick<AuditLog, 'append'>;
  readonly log: Log;
}

/** It needs no baseline and no detector, and it cannot freeze. */
export class WrongNetworkAlerts {
  readonly #options: WrongNetworkOptions;
  readonly #work = new SerialWork();
  /** By workload and network. */
  readonly #waiting = new Map<string, Batch>();
  /** The IDs of each workload's findings, oldest first. Some may have been acknowledged. */
  #ids = new Map<string, string[]>();
  #isIndexed = false;

  constructor(options: WrongNetworkOptions) {
    this.#options = options;
  }

  /** Returns at once and never throws. If the finding cannot be recorded, the next denial tries again. */
  report(caller: Caller, operation: string): void {
    const workload = caller.identity.spiffeId.id;
    const network = networkOf(hostOfPeer(caller.peer));
    const name = `${workload} ${network}`;
    const waiting = this.#waiting.get(name);
    if (waiting !== undefined) {
      waiting.count++;
      return;
    }
    if (this.#waiting.size >= MAX_OPEN) {
      this.#noteLoss();
      return;
    }
    const batch = { caller, operation, network, count: 1 };
    this.#waiting.set(name, batch);
    void this.#work
      .enqueue(async () => {
        await this.#options.monitor.load().finally(() => this.#waiting.delete(name));
        await this.#record(batch);
      })
      .catch((error: unknown) => {
        const fields = { workload, error: messageOf(error) };
        this.#options.log('error', 'cannot record a request from a wrong network', fields);
      });
  }

  /** Resolves once the denials that were reported so far are recorded. */
  settled(): Promise<void> {
    return this.#work.settled();
  }

  async #record(batch: Batch): Promise<void> {
    if (!this.#isIndexed) this.#reindex();
    const own = this.#openOf(batch.caller.identity.spiffeId.id);
    const covering = own.find(({ network }) => network === batch.network) ?? own[MAX_PER_WORKLOAD - 1];
    if (covering !== undefined) {
      this.#options.monitor.repeatAlert(covering, batch.count);
      return;
    }
    if (this.#reindex() >= MAX_OPEN) {
      this.#noteLoss();
      return;
    }
    await this.#raise(batch);
    this.#reindex();
  }

  #openOf(workload: string): FindingRecord[] {
    const ids = this.#ids.get(workload) ?? [];
    return ids
      .flatMap((id) => this.#options.monitor.finding(id) ?? [])
      .filter(({ acknowledged }) => !acknowledged);
  }

  /** Reads all findings, so a repeat must not need it. Returns how many of this signal are open. */
  #reindex(): number {
    const open = this.#options.monitor.openFindings().filter(({ signal }) => signal === WRONG_NETWORK);
    this.#ids = new Map();
    for (const { workload, id } of open) this.#ids.getOrInsert(workload, []).push(id);
    this.#isIndexed = true;
    return open.length;
  }

  /** The finding cites an entry of its own, because the denial may only have been counted. */
  async #raise(batch: Batch): Promise<void> {
    const { caller, operation, network, count } = batch;
    const { monitor, audit } = this.#options;
    const { subject: workload, credential, credentialKey, peer } = callerFields(caller);
    const { leafIndex } = await audit.append({
      ...NETWORK_DENIAL,
      subject: 'lastmile',
      decision: 'allow',
      detail: { workload, requested: operation, credential, credentialKey, peer },
    });
    const alertReason = 'a valid credential in a wrong network';
    const text = describeDenial(batch);
    await monitor.raiseAlert(
      { signal: WRONG_NETWORK, workload, network, text, alertReason, count },
      leafIndex,
    );
  }

  #noteLoss(): void {
    this.#options.monitor.noteGap(`too many ${WRONG_NETWORK} findings were open: some were not raised`);
  }
}

function describeDenial({ caller, operation, network }: Batch): string {
  const { credential, credentialKey, peer } = callerFields(caller);
  const place = network === '' ? 'an unknown address' : hostOfPeer(peer);
  const covered = network === '' ? '' : ` This finding covers such denials in all of ${network}.`;
  const freeze = lastmile`freeze credential ${credentialKey ?? credential} --reason '…'`;
  return [
    `Requested ${operation} with a valid credential from ${place}. Only the address stopped it.${covered}`,
    "If the workload has moved, add its network to its rules' `networks`.",
    `Otherwise someone has a copy: close the leak, give the workload a credential that does not derive from this one, and then run ${freeze}.`,
  ].join(' ');
}
