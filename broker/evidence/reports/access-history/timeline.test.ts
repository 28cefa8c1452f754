import { describe, expect, it } from 'vitest';
import { AccessLogs, id } from '../../../../test/fakes/audit/access-logs.ts';

const withAuditors = (...members: string[]) => ({
  roles: [{ id: 'auditors', members: ['erin', ...members].map(id), allow: { methods: ['Audit.*'] } }],
});
const joins = (name: string) => `${id(name)} joined the role auditors, and so can call Audit.* for every key`;
const leaves = (name: string) => `${id(name)} left the role auditors`;
const promoted = (name: string) => `${id(name)} became an administrator`;
const demoted = (name: string) => `${id(name)} is no longer an administrator`;
const parts = ({ unknowns }) => unknowns.map(({ part }) => part);

async function standalone() {
  const site = new AccessLogs();
  const [P1, P2, P3] = [[], ['ann'], ['ann', 'bob']].map((names) => site.store(withAuditors(...names)));
  const a = await site.open('a');
  await a.activate(P1);
  await a.start(['root']);
  return { site, a, P1, P2, P3, begun: site.now() };
}

async function cluster() {
  const { site, a, ...policies } = await standalone();
  const b = await site.open('b');
  await a.start(['root'], { peers: ['b'] });
  await b.activate(policies.P1, { way: 'founded', origin: 'a' });
  await b.start(['root'], { peers: ['a'] });
  return { site, a, b, ...policies, begun: site.now() };
}

describe('one broker', () => {
  it.each(['a', ''])('compares its first start with nothing, if its log is named %j', async (origin) => {
    const { site, a } = await standalone();
    await a.start(['root', 'bob']);
    // A broker reports an empty predecessor, which is also the name of a console's only log.
    const page = async (...asked) => ({ ...(await a.log.page(...asked)), start: { predecessor: '' } });
    const changes = await site.changes([{ origin, log: { ...a.log, page } }]);
    expect(changes.map(({ danger }) => danger)).toEqual(['other', 'other', 'new-administrator']);
    expect(changes.slice(1).map(({ sentences }) => sentences[0])).toEqual([
      promoted('root'),
      promoted('bob'),
    ]);
  });

  it('lists neither a restart nor an upgrade, and does not take later administrators for earlier ones', async () => {
    const site = new AccessLogs();
    const a = await site.open('a');
    await a.activate(site.store(withAuditors()));
    await a.start(undefined, { configuration: 'same' });
    const old = site.now();
    await a.start(['root'], { configuration: 'same' });
    await a.start(['root'], { configuration: 'same' });
    expect(await site.changes([a], old)).toEqual([]);
    expect(await site.accessAt([a], old)).toMatchObject({
      administrators: [],
      unknowns: [{ part: 'administrators' }],
    });
    expect(await site.accessAt([a], site.now())).toMatchObject({
      administrators: [id('root')],
      unknowns: [],
    });
  });

  it('is not compared with an unrelated broker', async () => {
    const { site, a, P2, P3 } = await standalone();
    const other = await site.open('other');
    await other.activate(P3);
    await other.start(['olga']);
    const since = site.now();
    await a.activate(P2);
    expect(await site.differences([a, other], since)).toEqual([joins('ann')]);
    expect(await site.accessAt([a, other], since)).toMatchObject({ administrators: [id('root')] });
  });

  it('says that it cannot order the changes around a clock that was set back', async () => {
    const { site, a, P2, P3 } = await standalone();
    site.pass(3_600_000);
    await a.activate(P2);
    site.pass(-3_000_000);
    await a.activate(P3);
    expect(parts(await site.accessAt([a], site.now()))).toContain('log');
  });
});

describe('a cluster', () => {
  const way = { way: 'at-once', by: id('root') };

  it('has each change once, although a member follows late, skips a version or joins', async () => {
    const { site, a, b, P1, P2, P3, begun } = await cluster();
    await a.activate(P2, way);
    await a.activate(P3, way);
    await b.activate(P2, way);
    await a.activate(P1, way);
    await b.activate(P1, { ...way, differences: undefined });
    const c = await site.open('c');
    await c.activate(P1, way);
    await c.start(['root'], { peers: ['a', 'b'] });
    const expected = [joins('ann'), joins('bob'), leaves('ann'), leaves('bob')];
    expect(await site.differences([c, b, a], begun)).toEqual(expected);
  });

  it('has a stage and its rollback, and a second stage at the member that the first never reached', async () => {
    const { site, a, b, P1, P2, begun } = await cluster();
    for (const canary of [a, b]) {
      await canary.activate(P2, { way: 'staged' });
      await canary.activate(P1, { way: 'went-back', by: 'lastmile', differences: undefined });
      site.pass(600_000);
    }
    expect(await site.differences([a, b], begun)).toEqual([
      joins('ann'),
      leaves('ann'),
      joins('ann'),
      leaves('ann'),
    ]);
  });

  it('names a running member with another policy, but not a stopped one', async () => {
    const { site, a, b, P1, P2 } = await cluster();
    await a.activate(P2, { way: 'staged' });
    expect(await site.accessAt([a, b], site.now())).toMatchObject({
      policy: P2,
      unknowns: [{ part: 'members', message: expect.stringContaining(`b still enforced ${P1}`) }],
    });
    await b.stop();
    expect(await site.accessAt([a, b], site.now())).toMatchObject({ policy: P2, unknowns: [] });
  });

  it('counts an administrator from the first member that lists them until the last', async () => {
    const { site, a, b, begun } = await cluster();
    await a.start(['root', 'bob'], { peers: ['b'] });
    expect(await site.accessAt([a, b], site.now())).toMatchObject({
      administrators: [id('root'), id('bob')],
      unknowns: [{ part: 'members', message: expect.stringContaining('bob only of a') }],
    });
    await b.start(['root', 'bob'], { peers: ['a'] });
    await a.start(['root'], { peers: ['b'] });
    await b.start(['root'], { peers: ['a'] });
    expect((await site.changes([a, b], begun)).map(({ sentences }) => sentences[0])).toEqual([
      promoted('bob'),
      expect.stringContaining('now also administers b'),
      expect.stringContaining('is still an administrator of another member'),
      demoted('bob'),
    ]);
    expect(await site.differences([a, b], begun)).toEqual([promoted('bob'), demoted('bob')]);
  });

  it("gains and loses a member's own administrator with that member, and not its earlier policy", async () => {
    const { site, a, b, P1, P3, begun } = await cluster();
    const c = await site.open('c');
    await c.activate(P3);
    await c.activate(P1, { way: 'founded', origin: 'a' });
    await c.start(['root', 'carl'], { peers: ['a', 'b'] });
    await a.start(['root'], { peers: ['b', 'c'] });
    await a.start(['root'], { peers: [] });
    await a.start(['root'], { peers: ['b'] });
    expect(await site.differences([a, b, c], begun)).toEqual([promoted('carl'), demoted('carl')]);
    expect(await site.accessAt([a, b, c], site.now())).toMatchObject({
      administrators: [id('root')],
      unknowns: [],
    });
  });

  it("takes no grant from a joining member's log alone, and names the log that is missing", async () => {
    const { site, b } = await cluster();
    expect(await site.differences([b])).toEqual(['not known']);
    expect(parts(await site.accessAt([b], site.now()))).toEqual(['log', 'freezes']);
  });
});

describe('a restore', () => {
  it('changes nothing if it brings back the same access', async () => {
    const { site, a, P1 } = await standalone();
    const since = site.now();
    await a.freeze('job');
    const frozen = site.now();
    await a.stop();
    const r = await site.open('r');
    await r.restore('a', P1, { job: since });
    await r.start(['root']);
    expect(await site.changes([r, a], frozen)).toEqual([]);
    expect(await site.accessAt([r, a], frozen, ['job'])).toMatchObject({ frozen: ['job'], unknowns: [] });
    expect(await site.accessAt([r], site.now(), ['job'])).toMatchObject({ frozen: ['job'], unknowns: [] });
  });

  it('lists what it lost and what it revived, and replaces every member', async () => {
    const { site, a, b, P1, P2, begun } = await cluster();
    await b.freeze('revived');
    await a.unfreeze('revived');
    await b.freeze('lost');
    await a.activate(P2, { way: 'at-once' });
    await b.start(['root', 'bob'], { peers: ['a'] });
    const since = site.now();
    const r = await site.open('r');
    await r.restore('a', P1, { revived: begun });
    await r.start(['root']);
    expect(await site.differences([r, a, b], since)).toEqual([
      leaves('ann'),
      `the workload ${id('revived')} was frozen`,
      `the workload ${id('lost')} is no longer frozen`,
      demoted('bob'),
    ]);
    expect((await site.changes([r, a, b], since))[0]).toMatchObject({
      author: "an operator on the broker's host",
    });
  });

  it('invents no loss of a freeze once retention has pruned the copies of the freezes', async () => {
    const { site, a, P1 } = await standalone();
    const frozenAt = site.now();
    await a.freeze('job');
    await a.stop();
    const since = site.now();
    const r = await site.open('r');
    await r.restore('a', P1, { job: frozenAt });
    await r.start(['root']);
    async function page(...asked) {
      const found = await r.log.page(...asked);
      const entries = found.entries.filter(({ entry }) => entry.kind !== 'freeze');
      return { ...found, entries, prunedBefore: 256 };
    }
    expect(await site.differences([{ ...r, log: { ...r.log, page } }, a], since)).toEqual([]);
  });

  it('keeps the present freezes and keys out of the time before it', async () => {
    const { site, a, P1 } = await standalone();
    await a.freeze('job');
    const settings = { version: 1, state: 'active' };
    await a.append({ kind: 'method', operation: 'Admin.CreateKey', key: 'lost', detail: { settings } });
    const at = site.now();
    await a.stop();
    const r = await site.open('r');
    await r.restore('a', P1);
    const access = await site.accessAt([r, a], at);
    expect(access).toMatchObject({ frozen: ['job'], unknowns: [] });
    expect(access.abilities).toContainEqual(expect.objectContaining({ key: 'lost' }));
  });

  it('grants nothing if its predecessor was not read, and the time before it is not known', async () => {
    const { site, P1, begun } = await standalone();
    const r = await site.open('r');
    await r.restore('a', P1, { job: begun });
    await r.start(['root']);
    expect(await site.differences([r])).toEqual([`the workload ${id('job')} was frozen`, 'not known']);
    const access = await site.accessAt([r], new Date(Date.parse(begun) + 1).toISOString());
    expect(access.policy).toBeUndefined();
    expect(parts(access)).toEqual(['log', 'policy']);
  });
});

describe('the freezes of a past time', () => {
  async function afterMemberLeft() {
    const { site, a, b } = await cluster();
    await a.freeze('lifted-unseen');
    await b.unfreeze('lifted-unseen');
    for (const name of ['kept', 'lifted-later']) await b.freeze(name);
    await a.start(['root'], { peers: [] });
    await a.freeze('own');
    return { site, a, at: site.now() };
  }

  it("follow from later entries if a former member's log is missing", async () => {
    const { site, a, at } = await afterMemberLeft();
    await a.unfreeze('lifted-later');
    const access = await site.accessAt([a], at, ['kept', 'own']);
    expect(access.frozen.sort()).toEqual(['kept', 'lifted-later', 'own']);
    expect(access.unknowns).toEqual([]);
  });

  it('do not include a later freeze, which may have repeated one that was not read', async () => {
    const { site, a, at } = await afterMemberLeft();
    await a.freeze('new');
    const access = await site.accessAt([a], at, ['own', 'new']);
    expect(access.frozen).toEqual(['own']);
    expect(access.unknowns).toMatchObject([{ part: 'freezes', message: expect.stringContaining(id('new')) }]);
  });

  it('do not include one that the broker has without an entry', async () => {
    const { site, a } = await standalone();
    expect(await site.accessAt([a], site.now(), ['job'])).toMatchObject({
      frozen: [],
      unknowns: [{ part: 'freezes' }],
    });
  });

  it('include one that could not be stored, and one whose lifting failed', async () => {
    const { site, a } = await standalone();
    await a.freeze('job', { performed: 'unknown', reason: 'STATE_UNAVAILABLE' });
    await a.unfreeze('job', { performed: 'no', reason: 'STATE_UNAVAILABLE' });
    expect(await site.accessAt([a], site.now(), ['job'])).toMatchObject({ frozen: ['job'], unknowns: [] });
  });
});

describe('the keys of a past time', () => {
  const change = (key: string, operation: string, state: string, version = 1) => ({
    kind: 'method',
    key,
    operation,
    detail: { algorithms: ['ES256'], settings: { version, state } },
  });
  const signing = ({ abilities }) =>
    abilities.filter(({ operation }) => operation === 'sign').map(({ key }) => key);

  it('include a destroyed one, but no later one and no retired one', async () => {
    const { site, a } = await standalone();
    for (const key of ['gone', 'retired']) await a.append(change(key, 'Admin.CreateKey', 'active'));
    await a.append(change('retired', 'Admin.DeactivateKeyVersion', 'deactivated'));
    const at = site.now();
    await a.append(change('gone', 'Admin.DestroyKeyVersion', 'destroyed'));
    await a.append(change('retired', 'Admin.PrepareKeyVersion', 'active', 2));
    await a.append(change('later', 'Admin.CreateKey', 'active'));
    const access = await site.accessAt([a], at);
    expect(signing(access)).toEqual(['gone']);
    expect(access.abilities).toContainEqual(expect.objectContaining({ key: 'retired', operation: 'verify' }));
    expect(access.unknowns).toEqual([]);
  });

  it('are named if a later change hides their state', async () => {
    const { site, a, begun } = await standalone();
    await a.append(change('old', 'Admin.SuspendKeyVersion', 'suspended'));
    const access = await site.accessAt([a], begun);
    expect(signing(access)).toEqual(['old']);
    expect(access.unknowns).toMatchObject([{ part: 'keys', message: expect.stringContaining('old') }]);
  });
});
