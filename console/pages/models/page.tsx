import { useParams } from 'wouter';
import { useSearch } from 'wouter/use-browser-location';
import { useSession } from '../../api/session.ts';
import { RepositoryList } from './repository-list.tsx';
import { RepositoryView } from './repository-view.tsx';

/** Any bucket can hold repositories. The page starts with `hub`, unless the user's policies name only other buckets. */
export function ModelsPage() {
  const own = useSession().places.map((place) => place.bucket);
  const { bucket = own.includes('hub') ? 'hub' : (own[0] ?? 'hub') } = useParams();
  const { repository, revision } = Object.fromEntries(new URLSearchParams(useSearch()));
  if (repository === undefined) return <RepositoryList key={bucket} bucket={bucket} />;
  return <RepositoryView key={`${bucket}/${repository}`} bucket={bucket} name={repository} revision={revision} />;
}
