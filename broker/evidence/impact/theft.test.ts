// @module-tag heavy

/** Replays thefts, and reads what the Impact view, `audit impact` and the incident report start with. */

import { describe, expect, it } from 'vitest';
import { API, caller, digest, HOUR, linksIn, TheftHistory } from '../../../test/fakes/audit/theft-history.ts';
import { mergedLog } from '../../audit/query/multi-log.ts';
import { countAll } from '../../audit/query/queries.ts';
import { impactScreen } from '../../cli/investigation/impact/impact-screen.ts';
import { reportText } from '../../cli/investigation/impact/report-text.ts';
import { incidentScreen } from '../../cli/reports/incident-screen.ts';
import { filterIn } from '../../console/views/entry-links.ts';
import { cutOffSubject } from '../../state/cut-offs.ts';
import { plainText } from '../document/builders.ts';
import { renderMarkdown } from '../document/markdown.ts';
import { gatherIncident } from '../reports/incident.ts';
import { incidentDocument } from '../reports/incident-document.ts';
import { assessCompromise } from './theft.ts';

const [HOME, AWAY] = ['10.1.0.2', '203.0.113.7'];
const OWNER = caller('owner', HOME);
const THIEF = caller('stolen', AWAY);
const LOOT = 'made 2 signatures and 3 decryptions';
const IMPACT = `/impact?workload=${API}`;

/** The owner has made 7 key uses, and only the owner has used `webhook`. */
async function afterUsualDay(origins?: string[]): Promise<TheftHistory> {
  const history = await TheftHistory.open(origins);
  await history.use(OWNER, 'sign', 'jwt', 4);
  await history.use(OWNER, 'mac', 'webhook', 3);
  history.clock.jump(3 * HOUR);
  return history;
}

async function loot(history: TheftHistory, thief: object): Promise<void> {
  await history.use(thief, 'sign', 'jwt', 2);
  await history.use(thief, 'decrypt', 'data', 3);
}

async function lead(history: TheftHistory, address = IMPACT): Promise<string> {
  const [block] = (await history.show(address)).sections[0]!.blocks;
  return block?.type === 'notice' ? plainText(block.text) : '';
}

describe.each([[['a']], [['a', 'b']]])('a stolen certificate, in the logs %j', (origins) => {
  async function theft(): Promise<TheftHistory> {
    const history = await afterUsualDay(origins);
    await loot(history, THIEF);
    await history.confirm(await history.alert('canary', THIEF));
    await history.freezeCertificate('stolen');
    await history.freeze('workload', API);
    return history;
  }

  it('leads every answer alike, with the other use apart', async () => {
    await using history = await theft();
    const now = history.clock.now();
    const query = { suspects: [{ kind: 'workload', name: API }], limit: 20 } as const;
    const { merged, assessed } = await assessCompromise(history.logs, query, now);
    const incident = await gatherIncident(history.logs, { reference: 'INC-1' }, now);
    const reports = assessed.map(({ report }) => report);
    for (const text of [
      await lead(history),
      impactScreen(merged).conclusion.join(' '),
      reportText(merged, reports, 20).replace('Conclusion: ', '').replace(/\s+/g, ' '),
      incidentScreen({ ...incident, detector: 'running' }).conclusion.join(' '),
      plainText(incidentDocument(incident).sections[0]!.blocks[0]!.text),
    ]) {
      expect(text).toMatch(new RegExp(`^The stolen credential ${LOOT}\\. 5 key uses are affected`));
      expect(text).toContain('the workload made 7 key uses with other credentials');
      expect(text).toContain('For the whole workload: Not contained');
    }
    expect(merged.uses).toBe(12);
    expect(reportText(merged, reports, 20)).not.toMatch(/webhook.*(misused|forgeries verify)/);
    expect(renderMarkdown(incidentDocument(incident))).not.toMatch(/webhook.*attacker's results/);
  });

  it('blames only the keys that the thief used, and keeps the steps for the others', async () => {
    await using history = await theft();
    const page = await history.show(IMPACT);
    const titles = page.sections
      .filter((one) => JSON.stringify(one).includes('webhook'))
      .map(({ title }) => title);
    expect(titles).toEqual([
      "The workload's other use",
      "Further harm to keys, if the other use was the thief's too",
      "If the other use was the thief's too",
    ]);
    expect(renderMarkdown(page)).toMatch(/compromise jwt@1.*other use.*compromise webhook@1/s);
  });

  it('links each figure to the entries that it counts', async () => {
    await using history = await theft();
    const stats = linksIn((await history.show(IMPACT)).sections[1]).filter(({ label }) => label);
    expect(stats.map(({ value }) => value)).toEqual([5, 2, 3, 7]);
    for (const { href, value } of stats) {
      const params = new URL(href, 'http://console').searchParams;
      const filter = { ...filterIn(params), since: params.get('since')!, until: params.get('until')! };
      expect((await countAll(mergedLog(history.logs), filter, [])).total).toBe(value);
    }
  });

  it('is reached days later from the Overview, the finding, the freeze and the workload', async () => {
    await using history = await theft();
    history.clock.jump(72 * HOUR);
    await history.use(caller('next', HOME), 'sign', 'jwt');
    const linksOf = async (page: string) =>
      linksIn(await history.show(page)).filter(
        ({ href }) => href.startsWith('/impact?') && href.includes('since='),
      );
    const pages = ['/?period=7d', `/finding?id=${history.findings[0]!['id']}`, `/workload?id=${API}`];
    for (const page of pages) {
      const links = await linksOf(page);
      expect(links.length, page).toBeGreaterThan(page.startsWith('/workload') ? 0 : 1);
      for (const { href } of links)
        expect(await lead(history, href), href).toMatch(new RegExp(`^[^.]*${LOOT}`));
    }
    expect(await lead(history)).toContain('A sign of misuse precedes this period');
  });
});

describe("the thief's part", () => {
  const token = { attested: { evidence: [{ kind: 'oidc', issuer: 'ci', digest: digest('jwt') }] } };
  const renewedFrom = (name: string) => {
    const claims = { key: digest(`key of ${name}`) };
    const origin = [{ kind: 'requester', issuer: '@origin', sub: API, digest: digest(name), claims }];
    return { attested: { evidence: [], origin } };
  };

  it.each([
    ['another certificate for the key', caller('twin', HOME, { credentialKey: THIEF.credentialKey }), THIEF],
    ['a renewal', caller('renewed', HOME, renewedFrom('stolen')), THIEF],
    ['what a cited renewal replaced', caller('stolen', HOME), caller('renewed', HOME, renewedFrom('stolen'))],
    ['another exchange of the JWT', caller('second', HOME, token), caller('first', HOME, token)],
    ["another credential from the thief's address", caller('second', AWAY), THIEF],
  ])('includes %s', async (_what, related, cited) => {
    await using history = await afterUsualDay();
    await history.use(cited, 'sign', 'jwt', 2);
    await history.alert('canary', cited);
    await history.use(related, 'decrypt', 'data', 3);
    expect(await lead(history)).toMatch(
      new RegExp(`^The (\\d )?suspect credentials? ${LOOT}.* made 7 key uses`),
    );
  });

  it('includes a credential that only repeated an open alert, and one that was only frozen', async () => {
    await using history = await afterUsualDay();
    await history.alert('canary', THIEF);
    await history.use(caller('repeat', HOME, { decision: 'deny' }), 'sign', 'decoy');
    await history.use(caller('repeat', HOME), 'sign', 'jwt', 2);
    await history.use(caller('frozen', HOME), 'decrypt', 'data', 3);
    await history.freezeCertificate('frozen');
    expect(await lead(history)).toMatch(new RegExp(`^The 3 suspect credentials ${LOOT}`));
    expect(await lead(history, `/impact?credential=${digest('repeat')}`)).toMatch(
      /^The credential made 2 signatures\..*10 key uses.*Further suspect credentials made 3 of them/,
    );
  });

  it("includes a credential that came from the thief's address before the cited one", async () => {
    await using history = await afterUsualDay();
    await loot(history, caller('quiet', AWAY));
    await history.alert('canary', THIEF);
    expect(await lead(history)).toMatch(new RegExp(`^The 2 suspect credentials ${LOOT}.* made 7 key uses`));
  });

  it('includes a credential that was frozen just before the first finding', async () => {
    await using history = await afterUsualDay();
    await loot(history, caller('first', HOME));
    await history.freezeCertificate('first');
    history.clock.jump(HOUR);
    await history.alert('canary', THIEF);
    expect(await lead(history)).toMatch(new RegExp(`^The 2 suspect credentials ${LOOT}.* made 7 key uses`));
  });

  it('includes a credential that only repeated a denial in the wrong network', async () => {
    await using history = await afterUsualDay();
    await history.alert('wrong-network', THIEF);
    await history.use(caller('repeat', '203.0.113.8', { decision: 'deny' }), 'sign', 'jwt');
    await loot(history, caller('repeat', HOME));
    expect(await lead(history)).toMatch(new RegExp(`^The 2 suspect credentials ${LOOT}.* made 7 key uses`));
  });

  it('includes a new credential whose burst an open finding absorbed', async () => {
    await using history = await afterUsualDay();
    await history.use(THIEF, 'sign', 'jwt', 2);
    await history.alert('unusual-rate', THIEF);
    await history.use(caller('second', HOME), 'decrypt', 'data', 3);
    expect(await lead(history)).toMatch(new RegExp(`^The 2 suspect credentials ${LOOT}`));
  });

  it('excludes a credential that was unfrozen again', async () => {
    await using history = await afterUsualDay();
    await loot(history, THIEF);
    await history.alert('canary', THIEF);
    await history.freeze('credential', OWNER.credential);
    await history.unfreeze('credential', OWNER.credential);
    expect(await lead(history)).toMatch(new RegExp(`^The suspect credential ${LOOT}`));
  });

  it('excludes a replica that has long had the address', async () => {
    await using history = await TheftHistory.open();
    await history.use(OWNER, 'sign', 'jwt', 4);
    await history.use(caller('replica', '10.1.0.3'), 'sign', 'jwt', 3);
    history.clock.jump(3 * HOUR);
    await loot(history, caller('stolen', '10.1.0.3'));
    await history.alert('canary', caller('stolen', '10.1.0.3'));
    expect(await lead(history)).toMatch(new RegExp(`^The suspect credential ${LOOT}.* made 7 key uses`));
  });

  it("excludes the owner's key, which the recovery froze", async () => {
    await using history = await afterUsualDay();
    await loot(history, THIEF);
    await history.confirm(await history.alert('canary', THIEF));
    await history.freeze('workload', API);
    const time = history.time;
    for (const name of ['owner', 'stolen']) await history.freezeCertificate(name);
    await history.freeze('cut-off', cutOffSubject({ workload: API, time, admitted: [] }));
    await history.unfreeze('workload', API);
    expect(await lead(history)).toMatch(new RegExp(`^The stolen credential ${LOOT}`));
  });

  it("excludes the owner's later use of a key that the thief used first", async () => {
    await using history = await afterUsualDay();
    await loot(history, THIEF);
    await history.confirm(await history.alert('first-use', THIEF, { key: 'data' }));
    await history.use(OWNER, 'decrypt', 'data');
    expect(await lead(history)).toMatch(new RegExp(`^The stolen credential ${LOOT}.* made 8 key uses`));
  });

  it("excludes the owner's request that a burst happens to cite, and the owner's load after it", async () => {
    await using history = await afterUsualDay();
    await loot(history, caller('stolen', HOME));
    await history.alert('unusual-rate', { ...OWNER, key: 'jwt', decision: 'allow', reason: undefined });
    await history.use(OWNER, 'sign', 'jwt', 4);
    expect(await lead(history)).toMatch(new RegExp(`^The suspect credential ${LOOT}.* made 12 key uses`));
  });

  it.each([IMPACT, `/impact?credential=${OWNER.credential}`])(
    'of a copy is told by its address in %s',
    async (at) => {
      await using history = await afterUsualDay();
      const copy = caller('owner', AWAY);
      await history.alert('new-network', copy);
      await loot(history, copy);
      expect(await lead(history, at)).toMatch(
        new RegExp(
          `^The copy of the .* ${LOOT} from ${AWAY}\\..* 7 key uses from its earlier addresses \\(${HOME}\\)`,
        ),
      );
    },
  );

  it('keeps the uses from before the thief moved', async () => {
    await using history = await afterUsualDay();
    await loot(history, caller('stolen', '10.1.0.9'));
    await history.alert('canary', THIEF);
    expect(await lead(history)).toMatch(new RegExp(`^The suspect credential ${LOOT}\\..*may be the owner's`));
  });
});

describe('every use counts, and the answer says why,', () => {
  const copied = { kind: 'log', subject: 'lastmile', decision: 'allow', operation: 'renewal.copy' };
  const detail = { workload: API, firstKey: OWNER.credentialKey, peer: `${AWAY}:4000` };

  it.each([
    ['with the same certificate and address', OWNER, 'canary', OWNER, {}],
    ['if the finding cites nothing', THIEF, 'canary', THIEF, { leaves: [] }],
    ['if the cited entry has no credential', THIEF, 'canary', {}, {}],
    [
      'if either holder of a line may be the thief',
      caller('owner', AWAY),
      'copied-credential',
      { ...copied, detail },
      {},
    ],
  ])('%s', async (_when, thief, signal, cited, more) => {
    await using history = await afterUsualDay();
    await loot(history, thief);
    await history.alert(signal, cited, more);
    expect(await lead(history)).toMatch(/^12 key uses are affected.*cannot be told from the owner/);
  });

  it('if the credential of one finding does not explain the burst of another', async () => {
    await using history = await afterUsualDay();
    const replicas = ['one', 'two', 'three', 'four', 'five'].map((name) => caller(name, HOME));
    for (const replica of replicas) await history.use(replica, 'sign', 'jwt');
    history.clock.jump(3 * HOUR);
    await history.use(THIEF, 'sign', 'jwt');
    await history.alert('canary', THIEF);
    for (const replica of replicas) await history.use(replica, 'sign', 'jwt', 3);
    const burst = await history.alert('unusual-rate', OWNER);
    expect(await lead(history)).toMatch(new RegExp(`^28 key uses.*finding ${burst} does not single out`));
  });
});

it.each([true, false])(
  'does not blame a later freeze of the workload on an old theft (finding: %s)',
  async (hasFinding) => {
    await using history = await afterUsualDay();
    await loot(history, THIEF);
    if (hasFinding) await history.confirm(await history.alert('canary', THIEF));
    await history.freezeCertificate('stolen');
    history.clock.jump(72 * HOUR);
    expect(await lead(history, `${IMPACT}&period=7d`)).toMatch(new RegExp(`^The \\w+ credential ${LOOT}`));
    await history.freeze('workload', API, { why: 'INC-2' });
    expect(await lead(history, `${IMPACT}&period=7d`)).toMatch(/^12 key uses are affected/);
  },
);

it('lists in the incident report the JWTs that only the other use got', async () => {
  await using history = await afterUsualDay();
  await history.use(OWNER, 'sign-jwt', 'jwt');
  await loot(history, THIEF);
  await history.confirm(await history.alert('canary', THIEF));
  await history.freeze('workload', API);
  const incident = await gatherIncident(history.logs, { reference: 'INC-1' }, history.clock.now());
  expect(incident.merged.jwts.count).toBe(1);
  expect(renderMarkdown(incidentDocument(incident))).toMatch(/With the other use: .*JWTs/);
});

it('assesses a workload without any sign of theft as a whole', async () => {
  await using history = await afterUsualDay();
  await history.use(caller('new', HOME), 'sign', 'jwt');
  await history.freezeCertificate('owner', { why: 'replaced' });
  expect(await lead(history)).toMatch(/^8 key uses are affected\.(?!.*(thief|Apart))/);
});
