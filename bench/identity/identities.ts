/** Measures memory while 50,000 SPIFFE IDs each obtain a one-hour credential and present it once. */

import { FakeIssuer } from '../../test/fakes/identity/issuers.ts';
import { brokerProcesses, residentMib } from '../linux-processes.ts';
import type { Row } from '../targets.ts';
import {
  Connection,
  GET_IDENTITY,
  LANES,
  newHolder,
  perSecond,
  several,
  startAccepting,
} from './attesting.ts';

const IDENTITIES = 50_000;
const STEP = 5_000;

export async function identitiesRows(signal: AbortSignal): Promise<readonly Row[]> {
  await using stack = new AsyncDisposableStack();
  const github = new FakeIssuer('github');
  const instance = stack.adopt(await startAccepting(github), async (running) => void (await running.stop()));
  const { key, secureContext } = await newHolder(instance);
  const show = (connection: Connection, credential: string) =>
    connection.call(GET_IDENTITY, undefined, { 'lastmile-credential': credential });
  const exp = Math.floor(Date.now() / 1000) + 3600;
  const mib: number[] = [];
  const ofBroker: number[] = [];
  let first: string | undefined;
  for (let done = 0; done < IDENTITIES; done += STEP) {
    signal.throwIfAborted();
    using open = new DisposableStack();
    const lanes = await several(LANES, () => open.use(new Connection(instance.workloadsPort, secureContext)));
    await perSecond(STEP, async (number, lane) => {
      const credential = await lanes[lane]!.exchange(
        key,
        github.mint({ repository_id: `${done + number}`, exp }),
      );
      first ??= credential;
      await show(lanes[lane]!, credential);
    });
    // Check that the broker does not save memory by forgetting credentials that are still valid.
    await show(lanes[0]!, first!);
    ofBroker.push(residentMib(instance.pid));
    mib.push(brokerProcesses(instance.pid).reduce((sum, { pid }) => sum + residentMib(pid), 0));
  }
  return [
    { measure: 'identities_50k_rss_total_mib', value: Math.max(...mib), unit: 'MiB' },
    {
      measure: 'identities_rss_50k_vs_25k',
      value: Math.max(...ofBroker) / Math.max(...ofBroker.slice(0, ofBroker.length / 2)),
      unit: 'ratio',
    },
  ];
}
