/** Which changes need the operator's consent, and how it is given. */
import { askOnTerminal } from '../ask.ts';
import { CliError } from '../../common/cli-error.ts';
import type { Harm } from '../../server/config/change-costs.ts';
import type { ApplyFlags } from './flags.ts';

export type Topic =
  | 'eviction'
  | 'backups'
  | 'lockout'
  | 'downtime'
  | 'newCa'
  | 'newMachine'
  | 'clients'
  | 'safety'
  | 'overcommit'
  | 'voter'
  | 'regrant'
  | 'replicated'
  | 'logins'
  | 'maxmemory';

export const TOPIC_OF: Readonly<Record<Harm, Topic>> = {
  data: 'eviction',
  backups: 'backups',
  lockout: 'lockout',
  clients: 'clients',
  peers: 'clients',
  durability: 'safety',
  security: 'safety',
};

export interface Question {
  readonly topic: Topic;
  readonly effects: readonly string[];
}

type ConsentFlags = Pick<
  ApplyFlags,
  | 'allowEviction'
  | 'allowBackupLoss'
  | 'allowLockout'
  | 'allowDowntime'
  | 'allowWeaker'
  | 'allowRegrant'
  | 'newCa'
  | 'prune'
>;

interface Rule {
  readonly prompt: string;
  /** Gives consent in advance. A change without a flag needs none if there is no terminal. */
  readonly flag?: keyof ConsentFlags;
  /** Whether the run continues without the change if there is no consent. */
  readonly isOptional?: true;
}

const RULES: Readonly<Record<Topic, Rule>> = {
  eviction: { prompt: 'Lower the memory anyway?', flag: 'allowEviction' },
  backups: { prompt: 'Give up those backups?', flag: 'allowBackupLoss' },
  lockout: { prompt: 'Lock them out?', flag: 'allowLockout' },
  downtime: { prompt: 'Restart anyway?', flag: 'allowDowntime' },
  newCa: { prompt: 'Do they all have it?', flag: 'newCa' },
  newMachine: { prompt: 'Is that the right machine?' },
  clients: { prompt: 'Are the clients ready for that?' },
  safety: { prompt: 'Accept that risk?', flag: 'allowWeaker' },
  overcommit: { prompt: 'Install that anyway?' },
  voter: { prompt: 'Remove it?', flag: 'prune', isOptional: true },
  regrant: { prompt: 'Give that access back?', flag: 'allowRegrant', isOptional: true },
  logins: { prompt: 'Disconnect them?', flag: 'prune', isOptional: true },
  replicated: {
    prompt: 'Make these changes? With no, the run makes only the others.',
    flag: 'prune',
    isOptional: true,
  },
  maxmemory: { prompt: 'Set it anyway?', flag: 'allowEviction', isOptional: true },
};

/** `answer`: `null` without a terminal. */
export function outcomeOf(
  topic: Topic,
  flags: ConsentFlags,
  answer: boolean | null,
): 'proceed' | 'omit' | 'stop' {
  const { flag, isOptional } = RULES[topic];
  if (flag === undefined ? answer !== false : flags[flag] === true || answer === true) return 'proceed';
  return isOptional ? 'omit' : 'stop';
}

/** Returns the option that gives consent; `null` if there is none. */
export function optionFor(topic: Topic): string | null {
  const { flag } = RULES[topic];
  return flag === undefined ? null : `--${flag.replaceAll(/[A-Z]/g, '-$&').toLowerCase()}`;
}

/** Remembers the answers, so that a later step asks only about what the plan could not foresee. */
export class Consent {
  readonly #flags: ConsentFlags;
  readonly #ask: typeof askOnTerminal;
  readonly #answers: (Question & { readonly isGiven: boolean })[] = [];

  constructor(flags: ConsentFlags, ask: typeof askOnTerminal = askOnTerminal) {
    this.#flags = flags;
    this.#ask = ask;
  }

  covers(topic: Topic): boolean {
    return this.#hasFlag(topic) || this.#answers.some((each) => each.topic === topic && each.isGiven);
  }

  /** Returns whether to make the change. Throws if the run can't continue without it. */
  async obtain({ topic, effects }: Question): Promise<boolean> {
    const earlier = this.#answers.findLast((each) =>
      effects.every((effect) => each.effects.includes(effect)),
    );
    if (earlier !== undefined) return earlier.isGiven;
    const text = `\n${effects.map((effect) => `  ${effect}\n`).join('')}${RULES[topic].prompt}`;
    const answer = this.#hasFlag(topic) ? null : await this.#ask(text);
    const outcome = outcomeOf(topic, this.#flags, answer);
    if (outcome === 'stop')
      throw new CliError(
        answer === null
          ? `${effects.join('\n')}\nTo agree, pass ${optionFor(topic)}.`
          : 'the run was cancelled',
      );
    this.#answers.push({ topic, effects, isGiven: outcome === 'proceed' });
    return outcome === 'proceed';
  }

  #hasFlag(topic: Topic): boolean {
    return outcomeOf(topic, this.#flags, false) === 'proceed';
  }
}
