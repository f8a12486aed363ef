"""Twenty backbone networks, drawn by ourselves after their published maps.

Simplified: places instead of routers, and a link or two may have been another in some year. Each text lists lines of
places with a link between neighbours; two lines may share places, and two places several links.
"""

from collections.abc import Mapping
from itertools import pairwise
from typing import Final

from apps.cluster.engine.routes.values import ControlNetwork
from tests.unit.cluster.engine.routes.networks import network

LINES: Final[Mapping[str, str]] = {
    "ARPANET, December 1969": "Utah SRI UCLA UCSB SRI",
    "ARPANET, June 1970": "SRI Utah MIT BBN Harvard, UCSB SRI UCLA UCSB, UCLA RAND SDC Utah, RAND BBN",
    "ARPANET, December 1970": """
        SRI Utah MIT BBN Harvard Carnegie Case Lincoln MIT, UCSB SRI Stanford UCLA UCSB, SRI UCLA RAND SDC Utah,
        RAND BBN""",
    "NSFNET, 1991": """
        Seattle PaloAlto SanDiego Houston Atlanta Pittsburgh Champaign Lincoln Boulder SaltLakeCity PaloAlto,
        Seattle SanDiego, Seattle Champaign, Boulder Houston CollegePark Ithaca Pittsburgh Princeton CollegePark,
        SaltLakeCity AnnArbor Princeton, AnnArbor Ithaca""",
    "Abilene, 2004": """
        Seattle Sunnyvale LosAngeles Houston Atlanta Washington NewYork Chicago Indianapolis KansasCity Denver
        Seattle, Sunnyvale Denver, KansasCity Houston, Atlanta Indianapolis""",
    "Internet2, 2009": """
        Seattle LosAngeles Houston Atlanta Washington NewYork Chicago KansasCity SaltLakeCity Seattle,
        LosAngeles SaltLakeCity, KansasCity Houston, Atlanta Chicago Washington""",
    "National LambdaRail": """
        Seattle Sunnyvale LosAngeles ElPaso Houston BatonRouge Jacksonville Atlanta Raleigh Washington Pittsburgh
        Cleveland Chicago KansasCity Denver Seattle, Denver ElPaso, KansasCity Tulsa Houston,
        Washington NewYork Cleveland""",
    "CA*net 4": """
        Victoria Vancouver Calgary Regina Winnipeg Toronto Ottawa Montreal Fredericton Halifax StJohns,
        Fredericton Charlottetown, Vancouver Seattle Chicago Toronto, Montreal NewYork Chicago""",
    "GEANT, 2004": """
        PT ES IT CH FR BE NL DE SE PL CZ DE AT HU SK CZ, AT SI HR HU, AT CH, PT UK FR ES, UK SE, UK NL, UK IE,
        UK NewYork DE FR LU DE, IT DE, IT GR AT, NL IL IT""",
    "SuperJANET4": """
        Glasgow Edinburgh Leeds London Portsmouth Bristol Warrington Glasgow, Warrington Leeds,
        Warrington Reading London, Bristol Reading""",
    "NORDUnet": """
        Helsinki Stockholm Oslo Copenhagen Stockholm Helsinki, Copenhagen Hamburg Amsterdam London Copenhagen
        Reykjavik London""",
    "COST 239": """
        Copenhagen London Amsterdam Copenhagen Berlin Amsterdam Brussels London Paris Berlin Prague Copenhagen,
        Amsterdam Luxembourg Brussels Paris Luxembourg Zurich Paris Milan Brussels, Luxembourg Prague Zurich Vienna
        Prague, Berlin Vienna Milan Zurich""",
    "COST 266": """
        Oslo Stockholm Copenhagen Oslo, Copenhagen Berlin Hamburg Amsterdam Glasgow Dublin London Amsterdam Brussels
        Paris London, Brussels Frankfurt Hamburg, Berlin Munich Frankfurt Strasbourg Paris Lyon Barcelona Madrid
        Bordeaux Paris, Lyon Zurich Strasbourg, Zurich Milan Munich Vienna Zagreb Rome Milan, Rome Athens Belgrade
        Zagreb, Belgrade Budapest Warsaw Berlin Prague Vienna, Budapest Prague, Warsaw Stockholm""",
    "Germany, 17 places": """
        Norden Bremen Hamburg Berlin Leipzig Nuremberg Munich Ulm Stuttgart Karlsruhe Mannheim Frankfurt Cologne
        Duesseldorf Essen Dortmund Norden, Bremen Hanover Hamburg, Berlin Hanover Leipzig Frankfurt Hanover Dortmund
        Cologne, Frankfurt Nuremberg Stuttgart""",
    "Poland, 12 places": """
        Gdansk Kolobrzeg Szczecin Poznan Wroclaw Katowice Krakow Rzeszow Bialystok Gdansk Warsaw Bialystok,
        Kolobrzeg Bydgoszcz Poznan, Bydgoszcz Warsaw Krakow, Warsaw Lodz Wroclaw, Lodz Katowice""",
    "RedCLARA, 2005": """
        SaoPaulo BuenosAires Santiago Panama Tijuana SaoPaulo, SaoPaulo Caracas, Santiago Lima, Tijuana Guatemala""",
    "SANReN": "Pretoria Johannesburg Bloemfontein CapeTown PortElizabeth EastLondon Durban Pretoria",
    "AARNet3": """
        Perth Adelaide Melbourne Canberra Sydney Brisbane Sydney Melbourne Hobart Melbourne, Perth Adelaide Darwin
        Brisbane""",
    "TAT-14": "Manasquan Blaabjerg Norden Katwijk SaintValery Bude Tuckerton Manasquan",
    "Southern Cross": """
        Alexandria Whenuapai Takapuna SpencerBeach MorroBay Hillsboro KahePoint Suva Brookvale Alexandria,
        KahePoint SpencerBeach""",
}


def backbone(name: str) -> ControlNetwork:
    """Return a network with five members, as far from each other as the order of its places has it."""
    links = [link for line in LINES[name].split(",") for link in pairwise(line.split())]
    places = sorted({place for link in links for place in link})
    count = min(5, len(places))
    members = [places[index * len(places) // count] for index in range(count)]
    return network(links, members, [1.0 + index * 5 % 9 for index in range(len(links))])
