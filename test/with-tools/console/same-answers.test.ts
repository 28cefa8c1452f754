/**
 * Asks the console and the command line the same questions over a generated history, at one broker and at a cluster.
 * Their answers must agree with each other, and with the history's own record.
 */

import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { runCommand } from '../../fakes/commands/run-command.ts';
import { SEED } from '../../fakes/runner/seed.ts';
import { type Asker, openAsker } from './same-answers/answers.ts';
import { APPROVERS, human, workload } from './same-answers/deployment.ts';
import { CARDS, CODE, EXPORTS, History, IDLE, INVOICES, JWT, LEAVER } from './same-answers/history.ts';

const CHECKOUT = workload('checkout');
const STAYING = APPROVERS.filter((name) => name !== LEAVER);
const SERVED = { kind: 'key-use', decision: 'allow' };

const isCheckout = ({ by }) => by === 'checkout' || by === 'thief';
const approversIn = (text: string) => /approved by:? ((?:\w+, )*\w+)/i.exec(text)?.[1].split(', ').sort();

/** Fails unless the page has every sentence of the command's conclusion. */
function expectSameConclusion({ conclusion }: { conclusion: string[] }, page: { text: string }): void {
  for (const sentence of conclusion) expect.soft(page.text).toContain(sentence);
}

describe.each([
  ['one broker', 1],
  ['a cluster', 2],
])('at %s', (_name, brokers) => {
  const history = new History(SEED * 10 + brokers);
  let ask: Asker;

  beforeAll(async () => {
    await history.play(brokers);
    ask = await openAsker(history.deployment);
  });
  afterAll(async () => {
    await ask?.[Symbol.asyncDispose]();
    await history.deployment[Symbol.asyncDispose]();
  });

  /** Counts the key uses that were served. A count is undefined if the answer has none. */
  async function count(name: string, value: string) {
    const screen = await ask.screen(
      `audit query --kind key-use --decision allow --${name} '${value}' --count`,
    );
    const page = await ask.page(`search?${new URLSearchParams({ ...SERVED, [name]: value })}`);
    const numberOf = (match: RegExpExecArray | null) => (match ? Number(match[1]) : undefined);
    const counts = [numberOf(/^(\d+)\b/.exec(screen.text)), numberOf(/(\d+) matching entr/.exec(page.text))];
    return { screen, page, counts };
  }

  it('count the same uses by a whole name or a pattern', async () => {
    const questions: [string, string, (use) => boolean][] = [
      ['workload', CHECKOUT, isCheckout],
      ['workload', workload('*'), () => true],
      ['key', JWT, ({ key }) => key === JWT],
      ['key', 'shop/*', ({ key }) => key !== CODE],
      ['key', IDLE, () => false],
      ['rule', 'support-cards', ({ by }) => by === 'support'],
      ['credential', history.stolenCredential, ({ by }) => by === 'thief'],
    ];
    for (const [name, value, isWanted] of questions) {
      const done = history.count(isWanted);
      expect.soft((await count(name, value)).counts, `${name} ${value}`).toEqual([done, done]);
    }
  });

  it('count the same uses of a token by its name', async () => {
    const [a, b] = [await count('token', 'a'), await count('token', 'b')];
    expect(a.counts[1]).toBe(a.counts[0]);
    expect(b.counts[1]).toBe(b.counts[0]);
    // The second token also checks each of the first one's ciphertexts.
    expect(a.counts[0] + b.counts[0]).toBeGreaterThanOrEqual(history.uses.length);
  });

  it('lead from a short or misspelt name to the whole name and its uses', async () => {
    const questions: [string, string, string, (use) => boolean][] = [
      ['workload', 'checkout', CHECKOUT, isCheckout],
      ['workload', workload('chekout'), CHECKOUT, isCheckout],
      ['key', 'exports', EXPORTS, ({ key }) => key === EXPORTS],
      ['key', 'shop/jtw', JWT, ({ key }) => key === JWT],
      ['rule', 'suport-cards', 'support-cards', ({ by }) => by === 'support'],
    ];
    for (const [name, typed, meant, isWanted] of questions) {
      const { screen, page, counts } = await count(name, typed);
      // The command line refuses a workload that is no SPIFFE ID.
      expect.soft(screen.text, typed).toContain(screen.code === 2 ? 'must be a SPIFFE ID' : meant);
      // The console follows a short name by itself if only one name fits.
      const suggestion = page.links.find(({ text }) => text === meant);
      const found = counts[1] === undefined ? await ask.page(suggestion?.href ?? 'none') : page;
      expect.soft(found.text, typed).toContain(`${history.count(isWanted)} matching entr`);
    }
  });

  it('give no plain zero for an unknown name', async () => {
    for (const [name, value] of Object.entries({
      workload: workload('zzzzzz'),
      key: 'no/where',
      token: 'zzzzzz',
    })) {
      const { screen, page, counts } = await count(name, value);
      const [fact] = /The broker has never known .*?\.(?= |$)/.exec(screen.text) ?? [];
      expect.soft(fact, screen.text).toContain(value);
      expect.soft(page.text).toContain(fact);
      expect.soft(counts[1], page.text).toBeUndefined();
    }
  });

  it('name the same signer and approvers of a file of any size', async () => {
    for (const { file, approvers } of history.releases) {
      const verdict = file.endsWith('.jar')
        ? /signature only|produced the signature|content was not checked/i
        : /made here/i;
      for (const { text } of [await ask.screen(`audit find --file ${file}`), await ask.upload(file)]) {
        expect.soft(text, file).toMatch(verdict);
        expect.soft(text, file).toContain(workload('release'));
        expect
          .soft(approversIn(text), text)
          .toEqual(approvers.length > 0 ? approvers.toSorted() : ['nobody']);
      }
    }
  });

  it('say that nobody signed a large file', async () => {
    for (const { text } of [
      await ask.screen('audit find --file unsigned.bin'),
      await ask.upload('unsigned.bin'),
    ]) {
      expect.soft(text).toMatch(/not found/i);
      expect.soft(text).not.toMatch(/incomplete|inconclusive/i);
    }
  });

  it('name the same readers of a sealed row', async () => {
    for (const { file, openedBy } of history.rows) {
      const screen = await ask.screen(`audit find --file ${file} --operation decrypt`);
      const page = await ask.upload(file);
      const verdict = screen.conclusion[0].replace(`${file}: `, '');
      expect.soft(verdict).toMatch([/^not opened/i, /^opened once/i, /^opened 2 times/i][openedBy.length]);
      expect.soft(page.text.toLowerCase()).toContain(verdict.toLowerCase());
      const readers = openedBy.map((by) => (by === 'thief' ? CHECKOUT : workload(by)));
      for (const text of [
        /Opened by .*?(?=Sealed by)/.exec(screen.text)?.[0] ?? '',
        page.section('Opened by'),
      ]) {
        expect.soft(text.match(/spiffe:\S+/g) ?? [], file).toEqual(readers);
        expect
          .soft(text.includes(history.stolenCredential.slice(0, 12)), text)
          .toBe(openedBy.includes('thief'));
      }
    }
  });

  it('give the same verdict on who can use, approve and destroy a key, and who last changed that', async () => {
    const destroyers = ['operator', 'olga', 'gus'].map(human).join(', ');
    const facts = {
      [CODE]: [
        `1 workload can use ${CODE} now, only with approval.`,
        `Its use can be approved by ${STAYING.join(', ')}.`,
        `destroyed by ${destroyers}, with approval by ${STAYING.join(', ')}.`,
        new RegExp(`last changed .*${human('operator')}.*${LEAVER}`),
      ],
      [JWT]: [
        `1 workload can use ${JWT} now, without approval. Blocked at present: 1 workload.`,
        `destroyed by ${destroyers}, without approval.`,
        'No limit is used up.',
      ],
      [CARDS]: [`2 workloads can use ${CARDS} now`, new RegExp(`last changed .*${human('olga')}`)],
    };
    for (const [key, expected] of Object.entries(facts)) {
      const screen = await ask.screen(`audit access-review --key ${key}`);
      expectSameConclusion(screen, await ask.page(`key?name=${key}`));
      for (const fact of expected) expect.soft(screen.conclusion.join(' ')).toMatch(fact);
    }
  });

  it('show the same limits as used up', async () => {
    const overview = await ask.page('');
    for (const [key, rate] of [
      [EXPORTS, `${history.limits.perDay} per 1d`],
      [INVOICES, `${history.limits.perYear} per year`],
    ]) {
      const screen = await ask.screen(`audit access-review --key ${key}`);
      expectSameConclusion(screen, await ask.page(`key?name=${key}`));
      for (const { text } of [screen, overview]) expect.soft(text).toContain(`(${rate}) is used up`);
    }
  });

  it("give the same answer on a person's access, also after their removal", async () => {
    const facts = {
      ann: /release/,
      [human('gus')]: /helpdesk/,
      [LEAVER]: /has no role, no vote and no rule.*was an approver until/,
      anne: /no approver named anne.*\bann\b/,
    };
    for (const [name, fact] of Object.entries(facts)) {
      const screen = await ask.screen(`audit access-review --person ${name}`);
      expectSameConclusion(screen, await ask.page(`access?${new URLSearchParams({ person: name })}`));
      expect.soft(screen.text).toMatch(fact);
    }
  });

  it('lead from the theft to what the thief did, apart from the workload', async () => {
    const signatures = history.count(({ by, operation }) => by === 'thief' && operation === 'sign');
    const others = history.count(({ by }) => by === 'checkout');
    const overview = await ask.page('');
    expect(overview.text).toMatch(/misuse.*not contained/i);
    const link = overview.links.find(({ href }) => href.includes('impact?'));
    const page = await ask.page(link.href);
    const screen = await ask.screen(`audit impact --workload ${CHECKOUT}`);
    for (const { text } of [screen, page]) {
      expect.soft(text).toContain(`credential made ${signatures} signatures and 1 decryption.`);
      expect.soft(text).toContain(`the workload made ${others} key uses with other credentials`);
    }
    expectSameConclusion(screen, await ask.page(`impact?${new URLSearchParams({ workload: CHECKOUT })}`));
  });

  it('describe a policy change in the same sentences', async () => {
    const { accessChanges } = await ask.json('audit report --since 1d');
    const { sentences, risks, by } = accessChanges.find(({ reason }) => reason === 'CHG-2');
    expect(by).toBe(human('olga'));
    expect(sentences[0]).toMatch(new RegExp(`${human('gus')}.*Admin\\.\\*`));
    expect(sentences.join('\n')).toContain(`${workload('support')} gains encrypt with ${CARDS}`);
    const page = await ask.page('access');
    for (const sentence of sentences) expect.soft(page.text).toContain(sentence);
    const diff = await runCommand(['policy', 'diff', 'CHG-2-before.yaml', 'CHG-2.yaml'], {
      cwd: history.deployment.path(''),
    });
    for (const { text } of risks) expect.soft(diff.out).toContain(text);
  });

  it('report the totals of the Overview, the unapproved release and the destruction', async () => {
    const ofReport = () => ask.json('audit report --since 1d');
    await expect.poll(async () => (await ofReport()).destructions.length).toBe(2);
    const { totals, unapprovedUses, destructions } = await ofReport();
    expect(totals.uses).toBe(history.uses.length);
    expect((await ask.page('')).text).toContain(`Key uses ${totals.uses} `);
    expect(unapprovedUses).toMatchObject([{ key: CODE, workload: workload('release'), count: 1 }]);
    const request = { by: human('olga'), reason: 'CHG-77', approvedBy: history.destroyers };
    expect(destructions).toMatchObject([
      { step: 'scheduled', ...request },
      { step: 'destroyed', ...request },
    ]);
  });
});
