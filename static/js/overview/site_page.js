// A site's page.

import { refreshRegularly } from "./refresh.js";

refreshRegularly();
