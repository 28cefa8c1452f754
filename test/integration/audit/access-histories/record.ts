/** The test's own record of who had which access, and of who did what. It imports nothing of the product. */

const id = (path: string): string => `spiffe://example.org/${path}`;

/** The logins, by client profile. Several are spelled almost alike, and all belong to different people. */
export const LOGINS = {
  operator: id('human/operator'),
  ann: id('human/ann'),
  anne: id('human/anne'),
  bob: id('human/bob'),
  'other-bob': id('contractor/bob'),
  cyd: id('human/cyd'),
  eve: id('human/eve'),
};
export type Human = keyof typeof LOGINS;
export const HUMANS = Object.keys(LOGINS) as Human[];

/** An ID says nothing about its holder: `ann` may be Anne's, and `bob` the contractor's. */
export const APPROVER_IDS = ['ann', 'anne', 'bob', 'ciso', 'cyd', 'on-call'];
export const GROUPS = ['security', 'engineering'] as const;
export const ROLES = ['operators', 'auditors', 'backups'] as const;
export const WORKLOADS = ['orders', 'order'];
export const AUDITOR = id('human/auditor');
export const JOBS = id('ci/*');
export const APP_KEY = 'app/jwt';
export const RELEASE_KEY = 'release/code';

export const laptopOf = (human: Human): string => id(`laptop/${human}`);
export const workloadId = (name: string): string => id(`workload/${name}`);
export const jobId = (number: number): string => id(`ci/${number}`);
/** The ID that `workload add` gives its rule. */
export const ruleOfWorkload = (name: string): string => `workload.${name}.${APP_KEY.replace('/', '.')}`;

/** Who has a login. A newcomer can take it over. */
export interface Occupant {
  person: string;
  /** Names the person's current keys for voting. */
  keys: string;
}

export interface Approver extends Occupant {
  holder: Human;
  /** True if the entry states the holder's login. Otherwise the holder can vote only on the approvers' pages. */
  isLinked: boolean;
  /** True if `alsoRequestsAs` has the holder's laptop. */
  hasLaptop: boolean;
}

export interface Quorum {
  approvals: number;
  of: (typeof GROUPS)[number][];
}

export interface Policy {
  roles: Record<(typeof ROLES)[number], string[]>;
  approvers: Record<string, Approver>;
  groups: Record<(typeof GROUPS)[number], string[]>;
  /** Who may sign with `APP_KEY` under each rule. `hotfix` is an emergency rule. A rule without anybody is left out. */
  signers: Record<string, string[]>;
  /** The quorum of the rule `release`, under which `JOBS` sign with `RELEASE_KEY`. */
  release: Quorum;
  governance: Quorum | undefined;
}

export interface Access {
  administrators: string[];
  policy: Policy;
  /** `KIND SUBJECT`, as `lastmile freeze` takes them. */
  frozen: string[];
  occupants: Record<Human, Occupant>;
}

const firstOccupant = (human: Human): Occupant => ({ person: human, keys: human });

export const FIRST: Access = {
  administrators: [LOGINS.operator],
  policy: {
    // These two members never leave, so that the two roles keep their methods.
    roles: { operators: [id('job/deploy')], auditors: [AUDITOR], backups: [] },
    approvers: {
      ann: { ...firstOccupant('anne'), holder: 'anne', isLinked: true, hasLaptop: true },
      bob: { ...firstOccupant('other-bob'), holder: 'other-bob', isLinked: false, hasLaptop: false },
      ciso: { ...firstOccupant('cyd'), holder: 'cyd', isLinked: true, hasLaptop: false },
    },
    groups: { security: ['ann', 'ciso'], engineering: ['bob'] },
    signers: { dev: [laptopOf('anne'), LOGINS.eve], hotfix: [] },
    release: { approvals: 2, of: ['security', 'engineering'] },
    governance: undefined,
  },
  frozen: [],
  occupants: Object.fromEntries(HUMANS.map((human) => [human, firstOccupant(human)])) as Access['occupants'],
};

export const votersOf = ({ groups }: Policy, { of }: Quorum): string[] => [
  ...new Set(of.flatMap((group) => groups[group])),
];

export const approverIdOf = ({ approvers }: Policy, human: Human): string | undefined =>
  Object.keys(approvers).find((name) => approvers[name].holder === human);

export const isFrozen = ({ frozen }: Access, spiffeId: string): boolean =>
  frozen.includes(`workload ${spiffeId}`);

export function isApproverFrozen(access: Access, name: string): boolean {
  if (access.frozen.includes(`approver ${name}`)) return true;
  const { holder, isLinked } = access.policy.approvers[name];
  return isLinked && isFrozen(access, LOGINS[holder]);
}
