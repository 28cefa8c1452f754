// @module-tag slow

/**
 * Plays generated histories of access on a real broker, and compares the auditor's answers with the test's own record.
 * Nothing here or in `access-histories/` imports the code that gives those answers.
 */

import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { runsOf } from '../../fakes/runner/property-runs.ts';
import { randomFrom, SEED } from '../../fakes/runner/seed.ts';
import { authorshipOf, isSelfApproved, isSelfGrant } from './access-histories/authors.ts';
import { openConsole } from './access-histories/console.ts';
import { applied, changedBy, factName, factsOf, isCutOff, listedFacts } from './access-histories/facts.ts';
import { EVENT_NAMES, generateHistory } from './access-histories/generate.ts';
import { subjectsOf } from './access-histories/people.ts';
import { type Deed, Player } from './access-histories/play.ts';
import { APP_KEY, FIRST } from './access-histories/record.ts';
import { recordedPowers, recordedReview, shownPowers, shownReview } from './access-histories/reviews.ts';

const SEEDS = Array.from({ length: runsOf(10) }, (_, i) => SEED * 100 + i);
const STEPS = 45;
const PERIODS = 8;
/** The audit log starts later. */
const LONG_AGO = new Date(Date.now() - 30 * 86_400_000).toISOString();

const isWithin = ({ since, until }, time: string) => since <= time && time < until;

describe.each(SEEDS)('history %i', (seed) => {
  const history = generateHistory(seed, STEPS);
  const player = new Player();
  const random = randomFrom(seed);
  const pick = <T>(choices: readonly T[]): T => choices[Math.floor(random() * choices.length)];
  const keysWith = (jwk: string) => player.keysWith(jwk);
  let started: string;
  /** The times between the steps, each with the access that held then. */
  let dates: { time: string; access: typeof FIRST; label: string }[];
  let periods: { since: string; until: string; first: typeof FIRST | undefined; last: typeof FIRST }[];

  async function ask(line: string) {
    const { code, out, err } = await player.attempt('auditor', `${line} --json`);
    expect(code, `lastmile ${line}\n${err}`).toBe(0);
    return JSON.parse(out);
  }
  const reports = new Map<string, Promise<{ accessChanges }>>();
  const allChangesIn = async ({ since, until }) =>
    (await reports.getOrInsertComputed(`audit report --since ${since} --until ${until}`, ask)).accessChanges;
  const changesIn = async (period) =>
    (await allChangesIn(period)).filter(({ differences }) => !differences.some(isCutOff));
  const playedChanges = async () => (await changesIn(periods[0])).filter(({ time }) => time > started);

  beforeAll(async () => {
    await player.playAll(history);
    started = player.deeds[0].since;
    dates = player.steps.map(({ until, after, event }, i) => ({
      time: until,
      access: after,
      label: `${i}: ${event}`,
    }));
    dates.unshift({ time: player.steps[0].since, access: FIRST, label: 'the start' });
    const between = (from: number | undefined, to: number) => ({
      since: from === undefined ? LONG_AGO : dates[from].time,
      until: dates[to].time,
      first: from === undefined ? undefined : dates[from].access,
      last: dates[to].access,
    });
    const upTo = (count: number) => Math.floor(random() * count);
    periods = [between(undefined, history.length), between(undefined, upTo(dates.length))];
    while (periods.length < PERIODS) {
      const to = 1 + upTo(history.length);
      periods.push(between(upTo(to), to));
    }
  });
  afterAll(() => player.instance?.stop());

  it('reaches every kind of event', () => {
    const { steps, deeds } = player;
    expect(new Set(steps.map(({ event }) => event))).toEqual(new Set(EVENT_NAMES));
    const votes = steps.flatMap((step) => step.votes);
    expect(new Set(votes.map(({ isOnPages }) => isOnPages))).toEqual(new Set([true, false]));
    expect(votes.filter(({ entry }) => !entry.isLinked)).not.toEqual([]);
    expect(deeds.filter(({ command }) => command.startsWith('policy propose'))).not.toEqual([]);
    const kinds = steps.flatMap(changedBy).map((name) => name.split(' ')[0]);
    for (const kind of [
      'administrator',
      'role-member',
      'approver',
      'group-member',
      'rule',
      'governance',
      'freeze',
    ])
      expect(kinds).toContain(kind);
  });

  it('reviews the access of each date as the record has it', async () => {
    for (const { time, access, label } of dates) {
      const review = await ask(`audit access-review --at ${time} --since ${started}`);
      const shown = shownReview(review).filter((line) => !line.startsWith('freeze cut-off '));
      expect.soft(shown, label).toEqual(recordedReview(access));
      expect.soft(listedFacts(review.facts, keysWith), label).toEqual(factsOf(access));
      const { name, powers } = pick(recordedPowers(access));
      const person = await ask(`audit access-review --at ${time} --person ${name}`);
      expect.soft(shownPowers(person), `${label}, for ${name}`).toEqual(powers);
    }
  });

  it('shows the present powers of each person, by each of their names', async () => {
    for (const { name, powers } of recordedPowers(history.at(-1)!.after))
      expect.soft(shownPowers(await ask(`audit access-review --person ${name}`)), name).toEqual(powers);
  });

  it('does not claim to know the access from before its log', async () => {
    const { code, out } = await player.attempt('auditor', `audit access-review --at ${LONG_AGO} --json`);
    expect({ code, ...JSON.parse(out) }).toMatchObject({ code: 5, unknown: ['policy'], facts: [] });
  });

  it('counts a change exactly once if a period starts or ends at its very millisecond', async () => {
    const byKind = Map.groupBy(await playedChanges(), ({ operation }) => operation);
    for (const [operation, changes] of byKind) {
      const { time } = pick(changes);
      const { since, until, before, after } = player.steps.find((step) => isWithin(step, time))!;
      const review = await ask(`audit access-review --at ${time} --key ${APP_KEY}`);
      const facts = listedFacts(review.facts, keysWith);
      expect(applied(factsOf(before), await changesIn({ since, until: time }), keysWith), operation).toEqual(
        facts,
      );
      expect(applied(facts, await changesIn({ since: time, until }), keysWith), operation).toEqual(
        factsOf(after),
      );
    }
  });

  it("lists changes that turn each period's first state into its last", async () => {
    for (const period of periods) {
      const first = period.first ? factsOf(period.first) : {};
      expect(applied(first, await changesIn(period), keysWith)).toEqual(factsOf(period.last));
    }
  });

  it('lists each change at its step, with its author and approvers, and invents none', async () => {
    const changes = await playedChanges();
    expect(changes.filter(({ time }) => !player.steps.some((step) => isWithin(step, time)))).toEqual([]);
    for (const [i, step] of player.steps.entries()) {
      const label = `${i}: ${step.event}`;
      const own = changes.filter(({ time }) => isWithin(step, time));
      expect
        .soft(own.flatMap(({ differences }) => differences.map(factName)).sort(), label)
        .toEqual(changedBy(step));
      for (const change of own) {
        const { kind, differences, reason, proposedBy, approvedBy } = change;
        if (differences.length === 0) {
          // A request to reload is outside the model, and is listed even if it changes nothing.
          expect
            .soft(change, label)
            .toMatchObject({ operation: 'Admin.ReloadConfiguration', risks: [], lines: [] });
          continue;
        }
        const named = change.author.replace(/, with an override .*/, '');
        const author = /unknown author/.test(named) ? 'unknown' : named;
        expect
          .soft({ author, reason, proposedBy, approvedBy: approvedBy.toSorted() }, label)
          .toEqual(authorshipOf(step, kind));
        for (const one of differences) {
          expect.soft(one, `${label}: ${one.text}`).toMatchObject({
            isSelfGrant: isSelfGrant(step, one) ?? one.isSelfGrant,
            isSelfApproved: isSelfApproved(step, one) ?? one.isSelfApproved,
          });
        }
      }
    }
  });

  it('shows the same changes in the console as in the report', async () => {
    await using page = await openConsole(player.instance.directory);
    for (const { since, until } of periods) {
      const shown = await page.changes({ since, until });
      const changes = await allChangesIn({ since, until });
      expect([...shown.keys()].sort()).toEqual(changes.map(({ leaf }) => leaf).sort());
      for (const { leaf, kind, author, approvedBy, sentences, differences } of changes) {
        const what = kind.endsWith('freeze') ? differences.map(({ who }) => who) : sentences;
        // The page shows code in its own font, without backticks.
        for (const text of [author, ...approvedBy, ...what]) {
          expect(shown.get(leaf)).toContain(text.replaceAll('`', ''));
        }
      }
    }
  });

  it('finds exactly what each person did, by each of their names', async () => {
    const { entries } = await ask(`audit query --until ${dates.at(-1)!.time} --limit 1000`);
    const log = entries.map(({ entry }) => entry).reverse();
    expect(log[0].leaf).toBe(0);
    // The broker's own entries, such as an activation, are nobody's.
    const entriesOf = (deed: Deed) =>
      log.filter(({ time, subject }) => isWithin(deed, time) && subject === deed.name);
    for (const deed of player.deeds) expect(entriesOf(deed), deed.command).not.toEqual([]);
    const row = ({ leaf, subject, operation }) => `${leaf} ${subject} ${operation}`;

    for (const { label, names, deeds } of subjectsOf(
      dates.map(({ access }) => access),
      player.deeds,
    )) {
      const queries = [
        ...names.map((name) => ({ name, ...periods[0] })),
        { name: pick(names), ...pick(periods) },
      ];
      for (const { name, since, until } of queries) {
        const found = await ask(
          `audit query --person ${name} --since ${since} --until ${until} --limit 1000`,
        );
        const expected = deeds.filter((deed) => isWithin({ since, until }, deed.since)).flatMap(entriesOf);
        expect
          .soft(found.entries.map(({ entry }) => row(entry)).reverse(), `${label}, asked as ${name}`)
          .toEqual(expected.map(row));
      }
    }
  });
});
