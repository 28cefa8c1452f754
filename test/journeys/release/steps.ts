/** The steps of "Sign a release in CI" that wait for approvers or for the brokers. */

import { expect } from 'vitest';
import { eventually, type Site } from '../harness/site.ts';
import { openTutorial, type Team } from './set-up.ts';

type Page = Team['phone']['page'];
type Look = (page: Page) => Promise<void>;

export async function openOnPhone({ phone: { page, context } }: Team, link: string): Promise<Page> {
  await context.clearCookies();
  await page.goto('about:blank');
  await page.goto(link);
  await page.getByRole('button', { name: 'Sign in with a passkey' }).click();
  await page.getByRole('button', { name: 'Approve with your passkey' }).waitFor();
  return page;
}

/** Returns the option with which an approver accepts the request's own attachment, or '' if it has none. */
export async function attachmentOption(site: Site, name: string, id: string): Promise<string> {
  const option = `--attachment ${id}.attached`;
  const { code } = await site.as(name).attempt(`approvals show ${id} ${option} --timeout 100`);
  return code === 0 ? option : '';
}

/** Votes as bob with the tutorial's command, and then as alice on her phone, after `look` has seen the page. */
export async function approve(team: Team, { id, link }: { id: string; link: string }, look?: Look) {
  const attachment = await attachmentOption(team.home, 'bob', id);
  await openTutorial(team.home).next('6.', { ID: `${id} --yes ${attachment}` });
  await approveOnPhone(team, link, look);
}

export async function approveOnPhone(team: Team, link: string, look?: Look) {
  const page = await openOnPhone(team, link);
  await look?.(page);
  await page.getByRole('button', { name: 'Approve with your passkey' }).click();
  await page.getByText('The request is approved.').waitFor();
}

/** Runs the next block under a heading, and approves the publisher's request when the chat announces it. */
export async function certify(team: Team, heading: string, look?: Look): Promise<void> {
  const links = () =>
    team.notices
      .filter((body) => body.includes('prod.example/publisher'))
      .flatMap((body) => body.match(/https:[^"]+#\w{32}/) ?? []);
  const earlier = links();
  const vote = async () => {
    const link = await eventually(
      () => links().find((one) => !earlier.includes(one)) ?? expect.fail('no notice'),
    );
    await approve(team, { link, id: link.slice(-32) }, look);
  };
  await Promise.all([team.guide.next(heading), vote()]);
}

/** Starts the rotation under a heading, and waits until `status` asks for the confirmation. */
export async function startRotation({ home, guide }: Team, heading: string): Promise<void> {
  await guide.next(heading, { '--overlap 1d': '--overlap 1s' });
  await eventually(async () =>
    expect((await home.as('operator').attempt('status')).out).toContain('keys confirm'),
  );
}

/** Waits until `version` is the key's default on both brokers. */
export async function untilDefault({ home, standby }: Team, key: string, version: number): Promise<void> {
  for (const { broker } of [home, standby])
    await eventually(async () =>
      expect(
        await home.as('publisher').json(`public-key ${key} --target 127.0.0.1:${broker!.workloadsPort}`),
      ).toMatchObject({ version }),
    );
}
