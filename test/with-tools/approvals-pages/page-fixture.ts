/** Serves the approvers' pages from a real gateway and approval service to one phone, whose timers are paused. */

import { createHash } from 'node:crypto';
import type { Page, Request, Route } from 'playwright-core';
import { afterAll, afterEach, beforeAll, beforeEach, expect, vi } from 'vitest';
import { createPageApprovals } from '../../../broker/api/approver-pages/server/page-approvals.ts';
import { ApproverPages } from '../../../broker/api/approver-pages/server/webauthn-pages.ts';
import { SignIns } from '../../../broker/api/approver-pages/server/webauthn-sign-in.ts';
import { contentProof } from '../../../broker/approvals/request/approval-request.ts';
import type { ApprovalRequirement } from '../../../broker/approvals/request/approval-requirement.ts';
import type { PageCallName } from '../../../broker/proto/page-calls.ts';
import { readApproverKey } from '../../../policy/load/approver-key.ts';
import type { ApproverKey, Quorum } from '../../../policy/quorum.ts';
import { ApprovalFixture, approvalRequirement, SETTLE } from '../../fakes/approvals/approval-fixture.ts';
import { createTestPki } from '../../fakes/pki.ts';
import { brokerSvid, type FakeBroker, startFakeBroker } from '../../integration/gateway/edge.ts';
import { enrol, openBrowser, type Visitor } from '../console/browser.ts';

/** `before` and `after` say whether the broker has handled the call when the fault strikes. */
export const FAULTS = ['cut before', 'cut after', 'proxy error after', 'late before', 'late after'] as const;
export type Fault = (typeof FAULTS)[number];

export const REFRESH_MS = 5000;

export class PageFixture {
  broker!: ApprovalFixture;
  browser!: Awaited<ReturnType<typeof openBrowser>>;
  visitor!: Visitor;
  page!: Page;
  origin = '';
  /** The clock by which sign-ins end. */
  signInClock = 0;
  #pages!: ApproverPages;
  #gateway!: FakeBroker;
  #passkey!: ApproverKey;
  #requests = 0;
  /** Holds the broker's next answer to a call. */
  readonly #holds = new Map<PageCallName, () => Promise<void>>();

  /** Registers the hooks. Each test starts signed out, with the passkey enrolled for carol. */
  constructor() {
    beforeAll(() => this.#start());
    afterAll(async () => {
      await this.browser.close();
      await this.#gateway.stop();
      await this.broker.close();
    });
    beforeEach(async () => {
      this.broker.now += 3_600_000;
      await this.broker.service.tick();
      this.givePasskeyTo('carol');
      await this.visitor.context.clearCookies();
    });
    afterEach(async () => {
      this.#holds.clear();
      await this.page.goto('about:blank');
      await this.page.unrouteAll({ behavior: 'ignoreErrors' });
      const complaints = this.visitor.complaints.splice(0);
      expect(complaints.filter((text) => !text.startsWith('Failed to load resource'))).toEqual([]);
    });
  }

  async #start(): Promise<void> {
    const pki = await createTestPki({ trustDomain: 'example.org' });
    const { certificatePem: certificate, keyPem: key } = await brokerSvid(pki);
    const party = { id: 'localhost', origins: [] as string[] };
    this.broker = await ApprovalFixture.start({ relyingParty: party });
    const shared = { policy: () => this.broker.policy, isFrozen: () => false };
    this.#pages = new ApproverPages({
      signIns: new SignIns({ ...shared, party: () => party, now: () => this.signInClock }),
      pageApprovals: createPageApprovals({ ...shared, service: this.broker.service }),
      now: () => this.broker.now,
      log: () => undefined,
    });
    this.#gateway = await startFakeBroker(
      {
        role: 'control',
        pages: { host: '127.0.0.1', port: 0, name: 'localhost' },
        tls: { certificate, key, trustBundle: [pki.rootPem], pages: { certificate, key } },
      },
      1,
      pki,
      {
        onPage: async (call) => {
          const hold = this.#holds.get(call.name);
          this.#holds.delete(call.name);
          const answer = await this.#pages.call(call);
          await hold?.();
          return answer;
        },
        onPagesGone: () => undefined,
      },
    );
    this.origin = `https://localhost:${this.#gateway.gateway.pagesPort}`;
    party.origins.push(this.origin);
    this.browser = await openBrowser(certificate);
    this.visitor = await this.browser.visit('phone');
    this.page = this.visitor.page;
    await this.page.setViewportSize({ width: 390, height: 844 });
    const { credentialId, publicKey } = await enrol(this.page, this.origin, 'carol');
    this.#passkey = readApproverKey({ method: 'webauthn', credentialId, publicKey }).key;
    await this.page.clock.install({ time: 0 });
    await this.page.clock.pauseAt(3_600_000);
  }

  givePasskeyTo(id: string): void {
    for (const { approver } of this.broker.people) {
      const keys = approver.id === id ? [...approver.keys, this.#passkey] : approver.keys;
      this.broker.approvers.set(approver.id, { ...approver, keys });
    }
  }

  /** Returns a request whose content is an attachment, from a requester of its own. */
  requirement(text: string, more: Partial<ApprovalRequirement> = {}, quorum: Partial<Quorum> = {}) {
    const attachment = Buffer.from(text);
    const sha256 = createHash('sha256').update(attachment).digest('base64url');
    const content = { kind: 'attached', sha256, bytes: attachment.length } as const;
    const requester = `${SETTLE}-${this.#requests++}`;
    return approvalRequirement(text, { requester, content, attachment, ...more }, quorum);
  }

  ask(text: string): Promise<string> {
    return this.broker.ask(this.requirement(text));
  }

  /** Returns the broker's own view. */
  async seen(id: string) {
    return (await this.broker.service.get(id, { approver: 'alice' }))!;
  }

  /** Votes without the page, as alice (0), bob (1) or carol (2). */
  async voteAs(id: string, ...who: readonly number[]): Promise<void> {
    const { service, people } = this.broker;
    const { document } = await this.seen(id);
    const content = await service.attachment(id, 'alice');
    for (const person of who.map((at) => people[at]!)) {
      const signature = await person.sign(document);
      await service.approve(id, person.id, signature, person.voter, content && contentProof(id, content));
    }
  }

  async voters(id: string): Promise<string[]> {
    return (await this.seen(id)).votes.map(({ approver }) => approver);
  }

  /** Follows a link, which within the page changes only the fragment. */
  async go(id: string): Promise<void> {
    await this.page.goto(`${this.origin}/#${id}`);
  }

  async signInAt(id: string): Promise<void> {
    await this.go(id);
    await this.page.click('#sign-in');
    await this.shows(id);
  }

  async shows(id: string): Promise<void> {
    await this.page
      .locator('#approval-view:visible #approval-digest', { hasText: id })
      .waitFor({ state: 'attached' });
  }

  async says(text: string | RegExp, where = '#notices'): Promise<void> {
    await this.page.locator(`${where}:visible`, { hasText: text }).waitFor();
  }

  async offersApproval(): Promise<boolean> {
    return (await this.page.isVisible('#approve')) && (await this.page.isEnabled('#approve'));
  }

  async reject(reason: string): Promise<void> {
    await this.page.fill('#reason', reason);
    await this.page.click('#reject');
  }

  /** Moves the page's clock on until the element is visible. A read that is under way can swallow one step. */
  async tickUntil(selector: string, hasText: string | RegExp): Promise<void> {
    const target = this.page.locator(selector, { hasText });
    const step = async (): Promise<void> => {
      await this.page.clock.fastForward(REFRESH_MS);
      await target.waitFor({ timeout: REFRESH_MS });
    };
    await vi.waitFor(step, { timeout: 60_000 });
  }

  /** Makes the next call of this name fail. `release` lets a late one go on, and waits for its end. */
  async breakNext(name: PageCallName, fault: Fault) {
    const struck = Promise.withResolvers<void>();
    const gate = Promise.withResolvers<void>();
    const ended = Promise.withResolvers<void>();
    const hold = (): Promise<void> => {
      struck.resolve();
      return gate.promise;
    };
    let late: Request | undefined;
    const strike = async (route: Route): Promise<void> => {
      const request = route.request();
      late = request;
      const onEnd = (one: Request) => one === request && ended.resolve();
      this.page.on('requestfinished', onEnd).on('requestfailed', onEnd);
      void ended.promise.then(() => this.page.off('requestfinished', onEnd).off('requestfailed', onEnd));
      if (fault === 'late after') this.#holds.set(name, hold);
      if (fault === 'late before') await hold();
      if (fault.startsWith('late')) return route.continue();
      if (fault.endsWith('after')) await this.#deliver(name, request);
      if (fault.startsWith('cut')) await route.abort();
      else await route.fulfill({ status: 502, contentType: 'text/html', body: '<h1>Bad Gateway</h1>' });
      struck.resolve();
    };
    let isArmed = true;
    await this.page.route(`**/api/${name}`, (route) => {
      if (!isArmed) return route.fallback();
      isArmed = false;
      return strike(route);
    });
    return {
      struck: struck.promise,
      release: (): Promise<void> => {
        gate.resolve();
        return ended.promise;
      },
      /** Hands the call to the broker, as a proxy can after the browser has timed out. */
      deliver: () => this.#deliver(name, late!),
    };
  }

  async #deliver(name: PageCallName, request: Request): Promise<void> {
    const [cookie] = await this.visitor.context.cookies();
    const call = { name, peer: '127.0.0.1', signIn: cookie?.value, body: request.postData()! };
    expect(await this.#pages.call(call)).toMatchObject({ ok: true });
  }
}
