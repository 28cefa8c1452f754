/** Tracks the accidents that the deployment has not recovered from. */

const TEMPORARY = [
  'stopped',
  'crashed',
  'partitioned',
  'busy-hsm',
  'unreachable-hsm',
  'failover',
  'vacuum',
  'restored-database',
  'asynchronous-database',
] as const;
/** These may need the commands that `status` prints. The temporary ones must end without an operator. */
type Lasting = 'wrong-clock' | 'faulty-hsm' | 'replaced-hsm' | 'recovery' | 'membership';
export type Trouble = (typeof TEMPORARY)[number] | Lasting;

/** Rules without limits, guards or approvals keep working through these, while a majority runs. */
const SURVIVABLE: readonly Trouble[] = ['stopped', 'crashed', 'failover', 'vacuum'];

export class Situation {
  members = 1;
  /** True from a crash until the next repair. */
  hasCrashed = false;
  #open: { readonly trouble: Trouble; readonly where: string }[] = [];

  begin(trouble: Trouble, where = ''): void {
    if (trouble === 'crashed') this.hasCrashed = true;
    if (!this.has(trouble, where)) this.#open.push({ trouble, where });
  }

  end(trouble: Trouble, where = ''): void {
    this.#open = this.#open.filter((one) => one.trouble !== trouble || one.where !== where);
  }

  endTemporary(): void {
    this.#open = this.#open.filter(({ trouble }) => !TEMPORARY.includes(trouble));
  }

  endAll(): void {
    this.#open = [];
    this.hasCrashed = false;
  }

  has(trouble: Trouble, where = ''): boolean {
    return this.#open.some((one) => one.trouble === trouble && one.where === where);
  }

  get troubles(): Trouble[] {
    return this.#open.map(({ trouble }) => trouble);
  }

  get isHealthy(): boolean {
    return this.#open.length === 0;
  }

  get mustServePlainRules(): boolean {
    if (!this.troubles.every((trouble) => SURVIVABLE.includes(trouble))) return false;
    return this.#isMajorityWithout(['stopped', 'crashed']);
  }

  /** True if a majority has the correct time, and every member can hear it. */
  get canOutvoteClock(): boolean {
    if (this.troubles.includes('partitioned')) return false;
    return this.#isMajorityWithout(['stopped', 'crashed', 'wrong-clock']);
  }

  #isMajorityWithout(troubles: readonly Trouble[]): boolean {
    const affected = new Set(
      this.#open.filter(({ trouble }) => troubles.includes(trouble)).map(({ where }) => where),
    );
    return this.members - affected.size > this.members / 2;
  }
}
