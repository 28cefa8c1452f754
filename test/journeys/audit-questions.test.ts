/**
 * A standard auditor asks the manual's 31 questions and its five common ones, each with one command on a terminal of
 * 100 by 40. Every answer must agree with what `history.ts` and `departure.ts` did. The tests run in order.
 * To read the screens, name a file for them in `LASTMILE_JOURNEY_SCREENS`.
 */

import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { commandsOf } from '../fakes/commands/guide.ts';
import { GUS, joinAndWork, LEAVING, leave, tryToGoOn } from './audit-questions/departure.ts';
import {
  approve,
  COMMIT,
  IMAGE_DIGEST,
  INVOICES,
  makeHistory,
  REJECTION,
  RELEASE_JOB,
  ROLLBACK,
} from './audit-questions/history.ts';
import { type Screen, typeAsAuditor } from './audit-questions/terminal.ts';
import { Site, spiffeId } from './harness/site.ts';

const PAGE = readFileSync(new URL('../../docs/guides/auditor-questions.md', import.meta.url), 'utf8');
const COMMANDS = new Map(
  [...PAGE.matchAll(/^\| (.+\?) \| `(lastmile [^|;&]+)` \|$/gm)].map(([, question, command]) => [
    question,
    command.replace('spiffe://example.org/', spiffeId('')).replace('DIGEST', IMAGE_DIGEST),
  ]),
);
const THIEF = spiffeId('refunds');
const FRANK = spiffeId('frank');

let site: Site;
let operator: ReturnType<Site['as']>;
/** By command, because one report answers several questions. */
const screens = new Map<string, Screen>();
const asked = new Map<string, Screen>();

/** Tests the answer to one of the manual's questions. */
function answers(
  question: string,
  check: (screen: Screen) => unknown,
  { isLong = false, time = () => '' } = {},
): void {
  it(question, async () => {
    const command = COMMANDS.get(question)?.replace(/2026-03-01\S*/, time());
    if (command === undefined) throw new Error('the manual has no command for this question');
    const screen = screens.get(command) ?? (await typeAsAuditor(site, question, command));
    screens.set(command, screen);
    asked.set(question, screen);
    expect(screen.code, screen.text).toBe(0);
    await check(screen);
    expect(screen.tooWide).toEqual([]);
    expect(screen.fits || isLong, screen.text).toBe(true);
  });
}

async function askCommon(question: string, maxLines: number): Promise<string> {
  const fill = { 'spiffe://example.org/ns/billing/sa/invoices': INVOICES };
  const commands = commandsOf(site.guide('docs/guides/query-audit-log.md').take(question, fill));
  expect(commands).toEqual([expect.stringMatching(/^lastmile [^|;&]+$/)]);
  const { code, text, rows, tooWide } = await typeAsAuditor(site, question, commands[0]);
  expect(code, text).toBe(0);
  expect(tooWide).toEqual([]);
  expect(rows, text).toBeLessThanOrEqual(maxLines);
  return text;
}

/** Returns the paragraph that starts with this title. */
const listed = ({ text }: Screen, title: string): string =>
  text.split('\n\n').find((part) => part.startsWith(title)) ?? '';
/** Returns the identities in a text, without their trust domain. */
const namesIn = (text: string): string[] =>
  [...text.matchAll(/spiffe:\/\/prod\.example\/([\w/]+)/g)].map(([, name]) => name).sort();
const rowsOf = ({ text }: Screen, pattern: RegExp): string[] =>
  text.split('\n').filter((row) => pattern.test(row));

beforeAll(async () => {
  site = await Site.create();
  operator = site.as('operator');
  await makeHistory(site);
});

afterAll(() => site?.remove());

describe('the common questions', () => {
  it('who used this key last week', async () => {
    const screen = await askCommon('Who used this key last week?', 9);
    expect(screen).toMatch(/^3 workloads used payments\/jwt 6 times/);
    expect(screen).toMatch(/\/invoices +2 /);
    expect(screen).toMatch(/\/payments +3 /);
  });

  it('which keys are unused, although one was asked for and denied', async () => {
    const screen = await askCommon('Which keys are unused?', 12);
    // The fifth is the log key.
    expect(screen).toMatch(/^1 of 5 keys has no logged use since/);
    expect(screen).toContain('payments/old');
    expect(screen).not.toMatch(/payments\/jwt|release\/code/);
  });

  it('who gave this workload access, although another operator reloaded the policy', async () => {
    const screen = await askCommon('Who gave this workload access?', 6);
    expect(screen.split('\n')[0]).toBe(`${INVOICES} was given access by ${spiffeId('dana')}.`);
    expect(screen).toContain('gains sign with payments/jwt');
    expect(screen).not.toContain(spiffeId('operator'));
  });

  it('who approved this signature', async () => {
    const screen = await askCommon('Who approved this signature?', 16);
    expect(screen).toMatch(/approved by: +ann, bob$/m);
    expect(screen).not.toContain('cyd');
  });

  it('what did this stolen identity do', async () => {
    const screen = await askCommon('What did this stolen identity do?', 40);
    expect(screen).toMatch(/^Conclusion: 2 key uses/);
    expect(screen).toContain('payments/jwt');
    expect(screen).toContain(`lastmile freeze workload ${INVOICES}`);
    expect(screen).not.toContain('release/code');
  });
});

describe('key use', () => {
  answers('Who decrypted card data?', ({ text }) => {
    expect(namesIn(text)).toEqual(['checkout', 'support']);
    expect(text).toMatch(/\/checkout +2 .*\/support +1 /s);
  });

  answers('Who used a key whose name is mistyped?', ({ words }) => {
    expect(words).toMatch(/never.*payments\/jtw.*payments\/jwt/);
    expect(words).not.toContain('No logged use');
  });

  answers('Which attempts were denied?', (screen) => {
    expect(screen.words).toMatch(/\/support decrypt cards\/pan.*\/invoices sign payments\/old/);
    expect(rowsOf(screen, /POLICY_DENIED/)).toHaveLength(2);
    // Each of the two releases first had to wait for approval.
    expect(rowsOf(screen, /APPROVAL_REQUIRED/)).toHaveLength(2);
    expect(rowsOf(screen, / deny /)).toHaveLength(4);
  });

  answers('How much did the rolled-back version sign?', (screen) => {
    expect(rowsOf(screen, /^\d {2}/).map((row) => row.split(/ +/, 2))).toEqual([
      ['1', '4'],
      ['2', '2'],
    ]);
  });
});

describe('approvals', () => {
  answers('Who may approve releases?', (screen) => {
    expect(listed(screen, 'Can approve')).toContain('ann, bob, cyd: use, by rule release; 2 approvals');
    expect(screen.words).toMatch(/\/hotfix: sign by rule hotfix;[^-]*emergency/);
  });

  answers('Who approved this image, for which commit?', ({ text }) => {
    expect(text).toMatch(/approved by: +ann, bob$/m);
    expect(text).toContain(COMMIT);
    expect(text).toContain(RELEASE_JOB);
  });

  answers('Any release without approval?', ({ words }) => {
    expect(words).toMatch(/^Conclusion: [^.]*emergency/i);
    expect(words).toContain(spiffeId('hotfix'));
  });

  answers('Why was it rejected?', ({ words }) => {
    expect(words).toMatch(/ rejected .*cyd/);
    expect(words).toContain(REJECTION);
    expect(words).not.toMatch(/\ballow\b/);
  });

  answers('Is there dual control?', ({ text }) => {
    expect(text).toContain('governance (1): one person can change the policy');
    expect(text).toMatch(/destruction-approval \(1\): one person can destroy payments\/old$/m);
  });
});

describe('access', () => {
  answers('Did it ever hold card access?', ({ words }) => {
    expect(words).toMatch(/loses decrypt with cards\/pan.*gains decrypt with cards\/pan/);
    expect(words).toContain('Now: it can use no key.');
  });

  answers('Who became an operator?', ({ text }) => {
    expect(text).toMatch(new RegExp(`^New operators: +${spiffeId('olga')}$`, 'm'));
  });

  answers('Who made this person an administrator?', ({ words }) => {
    expect(words).toMatch(/announced by \S+\/operator\b[^-]*\/frank became an administrator/);
  });

  answers(
    'What changed last week?',
    ({ words }) => {
      for (const change of [
        `${spiffeId('frank')} became an administrator`,
        `${spiffeId('olga')} joined the role operators`,
        `${spiffeId('erin')} joined the role auditors`,
        `${INVOICES} gains sign with payments/jwt`,
        `${spiffeId('support')} loses decrypt with cards/pan`,
        ROLLBACK,
      ])
        expect(words).toContain(change);
    },
    { isLong: true },
  );
});

describe('keys', () => {
  answers('Which keys exist?', (screen) => {
    expect(listed(screen, 'Managed keys').match(/(?<=- )\S+(?=:)/g)).toEqual([
      'cards/pan',
      'lastmile/log',
      'payments/jwt',
      'payments/old',
      'release/code',
    ]);
  });

  answers('Which keys lack a cryptoperiod?', ({ text }) => {
    expect(text).toMatch(/rotation-schedule \(1\): no schedule for cards\/pan$/m);
  });

  answers('Who rolled back, and why?', ({ words }) => {
    expect(words).toMatch(new RegExp(`Roll back .{0,60}${spiffeId('olga')}: ${ROLLBACK}`));
  });

  answers('How many keys did each administrator create?', ({ text }) => {
    // The operator also created the log key.
    expect(namesIn(text)).toEqual(['frank', 'operator']);
    expect(text).toMatch(/\/operator +4 +4 .*\/frank +1 +1 /s);
  });
});

describe('a stolen identity', () => {
  answers('What can the thief still do?', ({ text }) => {
    expect(text.match(/^ *sign +\S+ +\d+ calls/gm)).toEqual([expect.stringMatching(/payments\/jwt/)]);
    expect(text).not.toMatch(/frozen|cards\/|release\//);
  });

  describe('after its freeze', () => {
    beforeAll(() => operator.run(`freeze workload ${THIEF} --reason INC-12`));

    answers('Is the incident contained?', ({ words }) => {
      // The thief is frozen, but has signed once with a key version that is still active.
      expect(words).toMatch(/^Conclusion: 1 key use .*Not contained: an affected key is not withdrawn\./);
      expect(words).toContain('keys compromise payments/jwt@1');
      expect(words).not.toContain('lastmile freeze');
      expect(words).toContain(THIEF);
    });

    answers('Who can use this key now?', (screen) => {
      expect(namesIn(listed(screen, 'Can use it now'))).toEqual(['invoices', 'payments']);
      expect(listed(screen, 'Permitted, but blocked now')).toContain(`${THIEF} (frozen)`);
      for (const power of ['Can rotate it', 'Can destroy it, with approval', 'Can change its rules'])
        expect(namesIn(listed(screen, power)), screen.text).toEqual(['dana', 'frank', 'olga', 'operator']);
    });
  });
});

describe('the audit log', () => {
  answers('Is the log intact?', ({ text }) => {
    expect(text).toMatch(/^result: +valid$/m);
  });

  answers('Who read the log?', ({ text }) => {
    // `freeze` looks up the workload's recent uses.
    expect(namesIn(text)).toEqual(['erin', 'operator']);
  });

  answers('When did the broker restart?', (screen) => {
    // The first start and one restart, but not the reload that added an administrator.
    expect(rowsOf(screen, / log\.open /)).toHaveLength(2);
  });

  answers('What evidence can an outsider check?', async ({ text }) => {
    expect(text).toMatch(/^2 +allow +decrypt +cards\/pan/m);
    expect(await site.run('lastmile audit verify checkout.bundle --verifier-key @log.vkey')).toMatch(
      /^entries: +4$.*^result: +valid$/ms,
    );
  });
});

describe('a departure', () => {
  let openRequest: string;
  let beforeLeaving: string;
  let afterLeaving: string;

  beforeAll(async () => {
    openRequest = await joinAndWork(site);
  });

  const expectAllPowers = (screen: Screen): void => {
    expect(screen.words).toContain('gus is both an administrator and an approver');
    expect(listed(screen, 'Roles').match(/(?<=- )\w+/g)).toEqual(['administrators', 'operators']);
    expect(listed(screen, 'Votes').match(/(?<=- )[\w-]+(?=:)/g)).toEqual(['keep-cards', 'release']);
    expect(new Set(namesIn(screen.text))).toEqual(new Set(['gkim']));
  };

  answers('What can this person do?', expectAllPowers);

  answers('What did this person do?', (screen) => {
    expect(rowsOf(screen, / allow /).map((row) => row.split(/ +/).slice(3))).toEqual([
      ['approver/gus', 'Approvals.Approve', 'release/code'],
      [GUS, 'Admin.CreateKey', 'billing/jwt'],
    ]);
  });

  it('one command removes the person', async () => {
    beforeLeaving = new Date().toISOString();
    expect(await leave(site)).toMatch(/^gus is frozen and removed/);
    afterLeaving = new Date().toISOString();
    for (const file of ['policy.yaml', 'lastmile.yaml'])
      expect(site.read(`.lastmile/${file}`).toString()).not.toMatch(/\b(gus|gkim)\b/);
  });

  it('nothing that the person still holds works, even after a restart', () => tryToGoOn(site, openRequest));

  const beforehand = { time: () => beforeLeaving };

  answers(
    'Who removed them, and why?',
    (screen) => {
      const changes = listed(screen, 'Access changes, most').replaceAll(/\s+/g, ' ').split(' - ').slice(1);
      const removal = `announced by ${FRANK}: ${GUS} is no longer an administrator`;
      // The file watcher can apply the edit before the command's reload, which then changes nothing.
      const ofConfiguration = screen.text.includes('Apply changed files')
        ? [`Reload configuration, by ${FRANK}`, `Apply changed files, ${removal}`]
        : [`Reload configuration, ${removal}`];
      expect(changes.map((change) => change.replace(/^.*? UTC /, ''))).toEqual([
        expect.stringMatching(new RegExp(`, by ${FRANK}\\b.*${GUS} left the role operators`)),
        ...ofConfiguration,
        `Freeze workload ${GUS}, by ${FRANK}: ${LEAVING}`,
        `Freeze approver gus, by ${FRANK}: ${LEAVING}`,
      ]);
    },
    beforehand,
  );

  answers('What could they do before they left?', expectAllPowers, beforehand);

  answers(
    'Who had power over this key then?',
    (screen) => {
      expect(screen.words).toContain('can be approved by ann, bob, cyd, gus.');
      expect(namesIn(listed(screen, 'Can rotate it'))).toContain('gkim');
      expect(screen.text).not.toContain('frozen');
    },
    beforehand,
  );

  answers('Do they still have any access?', (screen) => {
    expect(screen.words).toMatch(/^Conclusion: gus has no role, no vote and no rule\./);
    expect(listed(screen, 'Freezes')).toMatch(new RegExp(`approver gus .*workload ${GUS} `, 's'));
  });

  answers(
    'Did anything succeed after they left?',
    async ({ text }) => {
      expect(text).toMatch(/^0 entries and no more/);
      // The same search does see the person: it has their three attempts, before and after the restart.
      const erin = site.as('erin');
      const { groups } = await erin.json(
        `audit query --person gus --since ${afterLeaving} --count-by workload`,
      );
      expect(groups).toMatchObject([{ workload: GUS, allowed: 0, denied: 6 }]);
      expect(await erin.run('audit verify --verifier-key @log.vkey')).toMatch(/^result: +valid$/m);
    },
    { time: () => afterLeaving },
  );
});

it("has asked all of the manual's 31 questions, and at least 29 answers fit on one screen", () => {
  expect([...asked.keys()].sort()).toEqual([...COMMANDS.keys()].sort());
  expect(asked.size).toBe(31);
  expect([...asked.values()].filter(({ fits }) => fits).length).toBeGreaterThanOrEqual(29);
});

it('the auditor reads the policy and its history without a denial, and changes nothing', async () => {
  const erin = site.as('erin');
  const { activations } = await erin.json('policy history');
  expect(await erin.run('policy show')).toBe(site.read('.lastmile/policy.yaml').toString());
  expect(await erin.json(`policy show --hash ${activations.at(-1).policyHash}`)).toMatchObject({
    inForce: false,
    content: expect.stringContaining('id: support'),
  });
  expect(await erin.run('freezes')).toContain(THIEF);
  expect(await erin.run('approvals list --all')).toContain('rejected');
  expect((await erin.json(`audit query --workload ${spiffeId('erin')} --decision deny`)).entries).toEqual([]);
  const { err } = await erin.attempt(`unfreeze workload ${THIEF} --reason test`);
  expect(err).toContain('POLICY_DENIED');
  expect(err).not.toContain('add these lines');
});

it("no panel of the auditor's console is unavailable, and it shows the one administrator who left", async () => {
  const server = site.spawn('lastmile console --as erin');
  await server.says(/secret=\S+\n/);
  const [address] = /http:\S+/.exec(server.printed())!;
  const { headers } = await fetch(address, { redirect: 'manual' });
  const base = new URL(headers.get('location')!, address);
  const [cookie] = headers.get('set-cookie')!.split(';');
  const ofThief = [`workload?id=${THIEF}`, `impact?workload=${THIEF}`];
  for (const path of ['', 'alarms', 'access', 'findings', 'key', 'key?name=release/code', ...ofThief]) {
    const response = await fetch(`${base}${path}`, { headers: { cookie } });
    const page = await response.text();
    expect(response.status, path).toBe(200);
    expect(page, path).not.toMatch(/not available|your role/i);
  }
  const allChanges = 'access?all=changes-most-dangerous-first';
  const access = await (await fetch(`${base}${allChanges}`, { headers: { cookie } })).text();
  expect(access.match(/spiffe:[\w/.]+(?= is no longer an administrator)/g)).toEqual([GUS]);
  server.child.kill();
  await server.ended;
});

it('an older role keeps its methods, and its denial prints the lines to add', async () => {
  const olga = site.as('olga');
  await olga.run('approvals list');
  site.editPolicy((policy) => {
    policy.roles[0].allow.methods = ['Admin.*', 'Audit.*'];
  });
  await operator.run('policy reload');
  expect((await olga.attempt('approvals list')).err).toMatch(
    /the role operators .*\n {2}- Approvals\.List\n$/,
  );
});

it('an edit by hand has no author, and a governed change has its author and approver', async () => {
  site.editPolicy((policy) => {
    policy.rules = policy.rules.filter(({ workloads }) => !workloads.includes(INVOICES));
    policy.governance = { approvals: 1, of: 'security', within: '1h' };
  });
  await operator.run('policy reload');
  const { proposal } = await operator.json(
    `workload add invoices --spiffe-id ${INVOICES} --key payments/old --allow sign`,
  );
  await approve(site, 'cyd', proposal.approval);
  await operator.run(`policy activate --hash ${proposal.policyHash} --reason CHG-7`);

  const erin = site.as('erin');
  expect((await erin.json(`audit grants --workload ${INVOICES}`)).changes).toMatchObject([
    { by: spiffeId('operator'), approvedBy: ['cyd'], access: [{ change: 'gains' }] },
    { by: '', access: [{ change: 'loses' }] },
    { by: spiffeId('dana'), approvedBy: [] },
  ]);
  const [, changes] = (await erin.run('audit report --since 1d')).split('## Access changes');
  const words = changes.replaceAll(/\s+/g, ' ');
  // A change's author comes before its lines, and each change has one `#` with its entry.
  expect(words).toMatch(/unknown author[^#]*governance added/);
  expect(words).toMatch(/\/operator[^#]*role auditors added/);
  expect(words).toMatch(/\/operator[^#]*invoices gains sign with payments\/old/);
  expect(words).toMatch(/\/dana[^#]*invoices gains sign with payments\/jwt/);
});
