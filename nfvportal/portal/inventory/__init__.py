"""Sites, devices, interfaces and links, which all apps share, and the desired states that follow from them."""
