/**
 * Nodes must accept each other at all times. So a new CA or cluster secret is installed in stages, each on
 * all machines before the next. The stages follow from what is installed, so an interrupted run needs no
 * state.
 */
import type { X509Certificate } from 'node:crypto';
import { certificatesIn } from '../init/certificates.ts';
import type { NodeFiles } from '../init/generate.ts';
import type { SurveyedNode } from './survey.ts';

export interface Stage {
  readonly title: string;
  readonly changesOnlyCa?: true;
  /** Returns `null` to leave the node as it is. */
  readonly filesOf: (node: SurveyedNode) => NodeFiles | null;
}

export interface Transition {
  readonly stages: readonly Stage[];
  /** The CAs and the secrets with which every node can be reached in every stage. */
  readonly ca: string;
  readonly secret: string;
  readonly replacesSecret: boolean;
  /** Whether a node gets a certificate from a CA that clients have not needed so far. */
  readonly hasNewIssuer: boolean;
}

export function planTransition(nodes: readonly SurveyedNode[]): Transition {
  const desired = nodes.map(({ files }) => files);
  const running = nodes.flatMap(({ installed }) => (installed.isRunning ? [installed.files] : []));
  const ca = [
    ...new Set([...desired, ...running].flatMap((files) => certificatesOf(files, 'ca.crt')).map(String)),
  ].join('');

  const wanted = desired.flatMap(secretsOf);
  const inUse = running.flatMap(secretsOf);
  const countOf = (secret: string): number => inUse.filter((each) => each === secret).length;
  const [current = ''] = [...wanted, ...inUse].sort((one, other) => countOf(other) - countOf(one));
  const secret = [...new Set([current, ...wanted])].slice(0, 2).join(' ');
  const replacesSecret = !wanted.includes(current);

  const stages: Stage[] = [];
  if (!trustAll(running, desired))
    stages.push({
      title: 'Adding the new CA',
      changesOnlyCa: true,
      filesOf: ({ installed, files }) =>
        installed.isRunning ? { ...installed.files, 'install.sh': files['install.sh'], 'ca.crt': ca } : null,
    });
  if (replacesSecret || !trustAll(desired, running))
    stages.push({
      title: `Installing, with the old ${replacesSecret ? 'cluster secret' : 'CA'} beside the new one`,
      filesOf: ({ files }) => ({
        ...files,
        'ca.crt': ca,
        ...(replacesSecret && { 'cluster-secret': `${secret}\n` }),
      }),
    });
  stages.push({ title: 'Installing', filesOf: ({ files }) => files });

  return { stages, ca, secret, replacesSecret, hasNewIssuer: hasNewIssuer(nodes) };
}

/** Goes by signatures, because two CAs can have the same name. */
function hasNewIssuer(nodes: readonly SurveyedNode[]): boolean {
  const inUse = nodes.flatMap(({ installed: { files } }) =>
    certificatesOf(files, 'ca.crt').filter((each) => trustAll([{ 'ca.crt': String(each) }], [files])),
  );
  return (
    inUse.length > 0 &&
    !trustAll(
      [{ 'ca.crt': inUse.join('') }],
      nodes.map(({ files }) => files),
    )
  );
}

export function secretsOf(files: NodeFiles): string[] {
  return files['cluster-secret']?.match(/\S+/g) ?? [];
}

/** A corrupt file on a machine counts as empty, so that it can be replaced. */
export function certificatesOf(files: NodeFiles, name: string): X509Certificate[] {
  try {
    return certificatesIn(files[name] ?? '');
  } catch {
    return [];
  }
}

function trustAll(verifiers: readonly NodeFiles[], presenters: readonly NodeFiles[]): boolean {
  const presented = presenters.flatMap((files) => certificatesOf(files, 'node.crt').at(-1) ?? []);
  return verifiers.every((files) =>
    presented.every((each) =>
      certificatesOf(files, 'ca.crt').some(({ publicKey }) => each.verify(publicKey)),
    ),
  );
}
