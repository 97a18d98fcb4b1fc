/** Reads `cluster.json`, and rejects what would silently have no effect. */
import { checkedPlan, type Plan } from './plan.ts';

type Fields = Readonly<Record<string, readonly string[]>>;

/** The types of each field. Only release 0.7.0 wrote `backupTo`. */
const OF_PLAN: Fields = {
  id: ['string'],
  port: ['number', 'string'],
  tlsNames: ['list'],
  nodes: ['list'],
  backupTo: ['string', 'undefined'],
};
const OF_NODE: Fields = { name: ['string'], host: ['string'] };

export function parsePlan(text: string): Plan {
  const saved = JSON.parse(text) as Plan;
  rejectRepeatedFields(text);
  checkFields('the cluster', saved, OF_PLAN);
  for (const [at, node] of saved.nodes.entries()) checkFields(`node ${at + 1}`, node, OF_NODE);
  return checkedPlan({ ...saved, tlsNames: saved.tlsNames.map(String) });
}

function checkFields(owner: string, object: unknown, fields: Fields): void {
  const values = new Map(typeof object === 'object' ? Object.entries(object ?? {}) : []);
  const required = Object.keys(fields).filter((name) => !fields[name]?.includes('undefined'));
  for (const name of values.keys())
    if (!Object.hasOwn(fields, name))
      throw new Error(`the field "${name}" of ${owner} is not known; the fields are ${required.join(', ')}`);
  for (const [name, types] of Object.entries(fields))
    if (!types.includes(Array.isArray(values.get(name)) ? 'list' : typeof values.get(name)))
      throw new Error(`${owner} needs the field "${name}", as a ${types[0]}`);
}

/** `JSON.parse` keeps only the last of them. */
function rejectRepeatedFields(json: string): void {
  const open: Set<string>[] = [];
  for (const [token, name = '', colon] of json.matchAll(/[{}]|("(?:[^"\\]|\\.)*")(\s*:)?/g)) {
    if (token === '{') open.push(new Set());
    if (token === '}') open.pop();
    if (colon === undefined) continue;
    if (open.at(-1)?.has(name)) throw new Error(`the field ${name} is repeated; keep one`);
    open.at(-1)?.add(name);
  }
}
