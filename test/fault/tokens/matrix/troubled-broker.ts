/** A broker with two simulated network HSMs, of which `a` gets one trouble after another. */

import { expect } from 'vitest';
import type { ControlClient } from '../../../../broker/client/control-client.ts';
import { type RunningInstance, startInstance } from '../../../fakes/instance/instance.ts';
import { entries, operator, status, tokenOf, workload } from '../../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../../fakes/instance-config.ts';
import { CountingCryptoki } from '../../../fakes/modules/counting-cryptoki.ts';
import { FaultyCryptoki } from '../../../fakes/modules/faulty-cryptoki.ts';
import { KINDS, type Kind, SteadyLoad } from './load.ts';
import { TROUBLES, type Trouble, type TroubleName } from './troubles.ts';

const OPERATION_MS = 10;
/** The profile runs every call on a thread. The override fits the replicas that `init` has unwrapped. */
const NETWORK_HSM = {
  profile: 'generic',
  overrides: { key_wrap: { aes_kwp: 0x210a, oaep_hashes: ['sha1'], hides_unwrapped_length: true } },
  sessions: 8,
};
const REQUESTS_PER_PHASE = 120;
const MIN_PHASES = 3;
const REQUESTS_PER_LOOK = 40;
/** Ends a wait for something that never happens. The longest pause between two retests is half of this. */
const MAX_REQUESTS = 4800;

export class TroubledBroker {
  readonly instance: RunningInstance;
  readonly #module: FaultyCryptoki;
  readonly #resources: AsyncDisposableStack;

  private constructor(instance: RunningInstance, module: FaultyCryptoki, resources: AsyncDisposableStack) {
    this.instance = instance;
    this.#module = module;
    this.#resources = resources;
  }

  /** Both tokens keep a usage log below their faults, which the broker reconciles every second. */
  static async start(): Promise<TroubledBroker> {
    await using resources = new AsyncDisposableStack();
    const counting = resources.adopt(new CountingCryptoki(), (shim) => shim.remove());
    const newModule = () => resources.adopt(new FaultyCryptoki(counting.module), (shim) => shim.remove());
    const modules = [newModule(), newModule()] as const;
    const prepare = async (directory: string): Promise<void> => {
      await counting.install(directory);
      for (const [index, module] of modules.entries()) await install(directory, index, module);
    };
    const instance = await startInstance({ prepare });
    resources.defer(async () => void (await instance.stop()));
    return new TroubledBroker(instance, modules[0], resources.move());
  }

  /** Runs one cell of the matrix, and returns a line with its figures. Both tokens are in use again afterwards. */
  async expectToSurvive(name: TroubleName, kinds: readonly Kind[] = KINDS): Promise<string> {
    await using admin = await operator(this.instance);
    await using client = await workload(this.instance, 'payments', { maxAttempts: 1 });
    const load = await SteadyLoad.prepare(client, kinds);
    const cell = new Cell(admin, this.#module, load, TROUBLES[name]);

    expect(await cell.untilInUse()).toBe('ready');
    const faults = await cell.endure();
    const afterwards = await cell.recover();
    await load.answered();
    await load.checkCiphertexts();

    const { findings, problems } = await admin.audit('Reconcile', {});
    const { failed, wrong, sent, slowestMs } = load;
    expect({ failed, wrong, findings, problems }).toEqual({
      failed: [],
      wrong: [],
      findings: [],
      problems: [],
    });
    expect(tokenOf(await status(admin), 'b')).toMatchObject({ state: 'ready', restarts: 0 });
    return `${sent} requests, ${faults} faults, slowest ${Math.round(slowestMs)} ms, token ${afterwards}`;
  }

  stop(): Promise<void> {
    this.#module.heal();
    return this.#resources.disposeAsync();
  }
}

async function install(directory: string, index: number, module: FaultyCryptoki): Promise<void> {
  const environment = { SOFTHSM2_CONF: 'softhsm2.conf', ...module.environment };
  const settings = { ...structuredClone(NETWORK_HSM), module: module.module, environment };
  await editYaml({ directory }, (yaml) => {
    for (const [key, value] of Object.entries(settings)) yaml.setIn(['tokens', index, key], value);
  });
  addLatency(module);
}

function addLatency(module: FaultyCryptoki): void {
  for (const call of ['C_Sign', 'C_Encrypt', 'C_Decrypt'] as const) module.delay(call, OPERATION_MS);
}

/** The steps of one trouble under one load. The load goes on during every wait. */
class Cell {
  readonly #admin: ControlClient;
  readonly #module: FaultyCryptoki;
  readonly #load: SteadyLoad;
  readonly #trouble: Trouble;
  readonly #loginFaultsBefore: number;
  #firstLeaf = 0;

  constructor(admin: ControlClient, module: FaultyCryptoki, load: SteadyLoad, trouble: Trouble) {
    this.#admin = admin;
    this.#module = module;
    this.#load = load;
    this.#trouble = trouble;
    this.#loginFaultsBefore = module.fired('C_Login');
  }

  /** Resolves once the token has served every kind of request again, or needs an operator. */
  async untilInUse(): Promise<'ready' | 'blocked'> {
    const since = await this.#newestLeaf();
    const unserved = new Set<string>(this.#load.kinds);
    for (let sent = 0; sent < MAX_REQUESTS; sent += REQUESTS_PER_LOOK) {
      await this.#load.send(REQUESTS_PER_LOOK);
      const { state, serial, unusableKeys } = await this.#token();
      if (state === 'blocked') return state;
      for (const { leaf, operation, attempts } of await entries(this.#admin, { limit: REQUESTS_PER_LOOK })) {
        const isServed = attempts?.some(({ token, outcome }) => token === serial && outcome === 'ok');
        if (isServed && leaf > since) unserved.delete(operation);
      }
      if (state === 'ready' && unusableKeys.length === 0 && unserved.size === 0) return state;
    }
    throw new Error(`the token does not serve ${[...unserved]}: ${JSON.stringify(await this.#token())}`);
  }

  /** Returns the number of faults. The first hits a request, because the broker tests a busy token only after a fault. */
  async endure(): Promise<number> {
    const module = this.#module;
    const hitsBefore = module.hits;
    const { restarts } = await this.#token();
    const hasStruck = async (): Promise<boolean> => {
      if (module.hits === hitsBefore) return false;
      return !this.#trouble.hangs || (await this.#token()).restarts > restarts;
    };
    this.#firstLeaf = await this.#newestLeaf();
    for (let phase = 0; phase < MIN_PHASES || !(await hasStruck()); phase++) {
      expect(phase * REQUESTS_PER_PHASE, 'requests before the trouble struck').toBeLessThan(MAX_REQUESTS);
      this.#trouble.inject(module, phase);
      addLatency(module);
      await this.#load.send(REQUESTS_PER_PHASE);
    }
    return module.hits - hitsBefore;
  }

  /** Ends the trouble, and says how the token came back. */
  async recover(): Promise<string> {
    this.#module.heal();
    addLatency(this.#module);
    if ((await this.untilInUse()) === 'ready') return 'returned by itself';
    const { advice } = await this.#token();
    const isQuarantined = (await this.#newestLeaf('quarantine')) > this.#firstLeaf;
    if (isQuarantined) expect(this.#trouble.answersWrongly, advice).toBe(true);
    else expect(this.#module.fired('C_Login'), advice).toBeGreaterThan(this.#loginFaultsBefore);
    await this.#admin.admin('UnblockToken', { token: 'a', reason: 'repaired' });
    expect(await this.untilInUse()).toBe('ready');
    return isQuarantined ? 'quarantined' : 'blocked after a failed login';
  }

  async #newestLeaf(operation = ''): Promise<number> {
    const [newest] = await entries(this.#admin, { operation, limit: 1 });
    return newest?.leaf ?? 0;
  }

  async #token() {
    return tokenOf(await status(this.#admin), 'a');
  }
}
