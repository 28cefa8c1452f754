import { expect, it } from 'vitest';
import { AccessLogs, id } from '../../../../test/fakes/audit/access-logs.ts';
import { headlineOf } from './periodic-headline.ts';

it('says which freezes a restore lost, and counts those that it revived', async () => {
  const site = new AccessLogs();
  const policy = site.store({});
  const a = await site.open('a');
  await a.activate(policy);
  await a.start(['root']);
  const frozenAt = site.now();
  for (const name of ['kept', 'revived', 'lost', 'repeated']) await a.freeze(name);
  await a.unfreeze('revived');
  await a.stop();
  const since = site.now();
  const r = await site.open('r');
  await r.restore('a', policy, { kept: frozenAt, revived: frozenAt });
  await r.start(['root']);
  await r.freeze('repeated');
  const until = site.now();

  const events = { emergencyUses: [], unapprovedUses: [], destructions: [] };
  const { news } = await headlineOf([r, a], { since, until }, events, Date.parse(until));
  const named = (...names: string[]) => names.map((name) => `workload ${id(name)}`).join(', ');
  expect(news).toEqual([
    `No longer frozen, because a restore lost the freeze: ${named('lost')}.`,
    `Still frozen: ${named('kept', 'revived', 'repeated')}.`,
  ]);
});
