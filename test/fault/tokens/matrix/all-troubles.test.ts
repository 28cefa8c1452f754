// @module-tag slow
// @module-tag starts-first

/** Beside a healthy token, a half-working one fails no request and gets no wrong answer released. */

import { afterAll, describe, it, type TestContext } from 'vitest';
import { IS_FULL } from '../../../fakes/runner/property-runs.ts';
import { KINDS, type Kind } from './load.ts';
import { TroubledBroker } from './troubled-broker.ts';
import { TROUBLES, type Trouble, type TroubleName } from './troubles.ts';

let broker: TroubledBroker | undefined;

async function stop(): Promise<void> {
  await broker?.stop();
  broker = undefined;
}

afterAll(stop);

/** The troubles share a broker, unless one fails and leaves it in an unknown state. */
async function survive(name: TroubleName, kinds: readonly Kind[], test: TestContext): Promise<void> {
  test.onTestFailed(stop);
  broker ??= await TroubledBroker.start();
  await test.annotate(await broker.expectToSurvive(name, kinds));
}

describe.for(Object.keys(TROUBLES) as TroubleName[])('%s', (name) => {
  const { kinds = KINDS }: Trouble = TROUBLES[name];

  it('no request of a mixed load suffers', (test) => survive(name, KINDS, test));

  it.for(IS_FULL ? kinds : [])('no request suffers if all are of the kind %s', (kind, test) =>
    survive(name, [kind], test),
  );
});
