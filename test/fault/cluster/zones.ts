/** Changes a round's members, and loses zones: a broker fails with the primary, and the standby that lags is promoted. */

import { setTimeout as pause } from 'node:timers/promises';
import type { ClusterBroker, RunningCluster } from '../../fakes/cluster/cluster.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { type Fleet, REMOVED, startForgetful } from './fleet.ts';
import type { Load } from './load.ts';
import type { ZoneFault } from './schedule.ts';

export const WENT_ON = /a majority goes on without absent members/g;

export interface Stage {
  readonly cluster: RunningCluster;
  readonly fleet: Fleet;
  readonly load: Load;
  /** Polls. @throws Error with `failure` if it waits in vain */
  require(failure: string, holds: () => boolean | Promise<boolean>): Promise<void>;
  /** Runs `action` between two random broker faults. */
  undisturbed<T>(action: () => Promise<T>): Promise<T>;
  note(what: string): void;
}

export class Zones {
  readonly #stage: Stage;
  #losses = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  async befall({ what, place }: ZoneFault): Promise<void> {
    const { fleet, load, cluster, undisturbed } = this.#stage;
    const broker = fleet.members[place]!;
    if (what === 'replacement') {
      await this.#addHost();
      await undisturbed(async () => fleet.drop(broker));
      return this.#remove(broker);
    }
    const stake = ++this.#losses;
    const { primary } = cluster.postgres;
    const absences = fleet.count(WENT_ON);
    await undisturbed(() => this.#loseZone(broker, stake, what === 'partition'));
    await this.#awaitMajority(absences);
    await load.spendStake(stake, fleet.members);
    if (what === 'loss') await this.#giveUp(broker);
    else await this.#bringBack(broker, what === 'partition');
    await load.spendStake(stake, fleet.members);
    await cluster.postgres.rebuild(primary);
  }

  /** Only `broker` and the failed servers ever see the records with which it spends the stake. */
  async #loseZone(broker: ClusterBroker, stake: number, staysUp: boolean): Promise<void> {
    const { fleet, load, cluster, require, note } = this.#stage;
    const { postgres } = cluster;
    const [lagging, ahead] = postgres.standbys;
    await require('the stake was not approved', () => load.approveStake(stake, broker));
    await postgres.replicated();
    await lagging!.stop();
    fleet.drop(broker);
    for (const { path } of fleet.members) path.cut();
    await require(`${broker.origin} does not spend alone`, () => load.spendStake(stake, [broker]));

    note(`${broker.origin} is ${staysUp ? 'cut off' : 'killed'}, and the standby that lags is promoted`);
    if (staysUp) broker.path.cut();
    else await fleet.kill(broker);
    await ahead!.stop();
    await postgres.promote();
    await postgres.rebuild(ahead!);
    for (const { path } of fleet.members) path.mend();
  }

  async #awaitMajority(absencesBefore: number): Promise<void> {
    const { fleet, load, require, note } = this.#stage;
    await require('the majority does not go on', () => fleet.count(WENT_ON) > absencesBefore);
    await this.#requireSigning('small', load.now);
    note('the majority has gone on');
  }

  async #bringBack(broker: ClusterBroker, staysUp: boolean): Promise<void> {
    const { fleet, load, note } = this.#stage;
    const from = load.now;
    if (staysUp) broker.path.mend();
    else await fleet.start(broker);
    fleet.members.push(broker);
    await this.#requireSigning('unique', from);
    note(`${broker.origin} has returned, and all spend again`);
  }

  async #giveUp(broker: ClusterBroker): Promise<void> {
    this.#stage.load.history.countsLostAt = this.#stage.load.now;
    await this.#administer(`cluster go-on --without ${broker.origin}`);
    await this.#remove(broker);
    await this.#addHost();
  }

  async #addHost(): Promise<void> {
    const { cluster, fleet, load, note } = this.#stage;
    const { broker, publicKey } = await cluster.newHost();
    const added = JSON.parse(
      await this.#administer(`cluster add --origin ${broker.origin} --public-key ${publicKey}`),
    );
    await editYaml(broker, (yaml) => {
      const members = added.members.map(({ origin, publicKey }: Record<string, string>) => ({
        origin,
        public_key: publicKey,
      }));
      yaml.setIn(['cluster', 'members'], members);
      yaml.setIn(['cluster', 'added_at'], added.addedAt);
    });
    await this.#stage.undisturbed(() => startForgetful(broker));
    await load.connect(broker);
    fleet.add(broker);
    note(`${broker.origin} has joined`);
  }

  /** The load keeps sending requests to the removed broker, which then boots again. */
  async #remove(broker: ClusterBroker): Promise<void> {
    const { load, require, note } = this.#stage;
    await this.#administer(`cluster remove ${broker.origin}`);
    const at = load.now;
    await require(`${broker.origin} keeps running after its removal`, () =>
      Promise.race([broker.instance.ended.then(() => true), pause(0, false)]));
    load.history.removals.push({ origin: broker.origin, at, stoppedAt: load.now });
    const outcome = await broker.start().then(() => 'it serves', String);
    if (!REMOVED.test(outcome)) throw new Error(`${broker.origin} boots after its removal: ${outcome}`);
    note(`${broker.origin} is removed`);
  }

  async #requireSigning(kind: 'small' | 'unique', from: number): Promise<void> {
    const { fleet, load, require } = this.#stage;
    await require(`not every member signs a request of kind ${kind}`, () =>
      fleet.members.every(({ origin }) => load.hasSigned(origin, kind, from)));
  }

  /** Runs a command at the first member, and returns its JSON. Repeats it while the members recover from a fault. */
  #administer(line: string): Promise<string> {
    const { fleet, require, undisturbed } = this.#stage;
    return undisturbed(async () => {
      let last = { code: 1, out: '', err: '' };
      await require(`\`${line}\` fails`, async () => {
        last = await fleet.members[0]!.type(`${line} --reason drill --json`);
        return last.code === 0;
      }).catch(({ message }) => Promise.reject(new Error(`${message}: ${last.err}`)));
      return last.out;
    });
  }
}
